package main

import (
	"errors"
	"log/slog"
	"math"
	"runtime/debug"
	"time"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"github.com/lookupd/lookupd/internal/values"
)

const (
	// containerReadInterval is how often the limit is read, because a running container can be resized.
	containerReadInterval = 30 * time.Second
	// goMemoryShare is the Go runtime's share of a container. The rest is for the program's code, the mapped files and
	// the kernel's sockets.
	goMemoryShare = 0.75
	// minGarbageShare is the room that remains above the memory that no collection can free. A limit that cannot be met
	// would keep the collector running all the time.
	minGarbageShare = 0.1
)

// containerLimit derives the garbage collector's memory limit from that of the process's cgroup.
type containerLimit struct {
	log  *slog.Logger
	read memlimit.Provider

	bytes   uint64 // bytes is the cgroup's limit, or 0 if there is none.
	readAt  time.Time
	applied int64
	warned  bool // warned is true once the log says that the current limit is too low.
}

// apply sets the collector's limit for the time until the next measurement.
func (c *containerLimit) apply(u use, now time.Time) {
	if now.Sub(c.readAt) >= containerReadInterval {
		c.readAt = now
		c.refresh()
	}
	limit := int64(math.MaxInt64)
	if c.bytes > 0 {
		occupied := u.inUse + u.fragmented
		needed := int64(float64(occupied) * (1 + minGarbageShare))
		limit = max(c.target(), needed)
		if needed > c.target() && !c.warned {
			c.warned = true
			c.log.Warn("the memory limit of the cgroup is almost reached: raise it, or set GOMEMLIMIT to refuse work",
				"limit", values.Bytes(c.bytes).String(), "in_use", occupied)
		}
	}
	if limit != c.applied { // Each change briefly stops the world.
		c.applied = limit
		debug.SetMemoryLimit(limit)
	}
}

func (c *containerLimit) target() int64 { return int64(float64(c.bytes) * goMemoryShare) }

// refresh reads the cgroup's limit, and keeps the previous one if that fails.
func (c *containerLimit) refresh() {
	bytes, err := c.read()
	if err != nil && !errors.Is(err, memlimit.ErrNoLimit) {
		c.log.Debug("the memory limit of the cgroup is not known", "err", err)
		return
	}
	if bytes == c.bytes {
		return
	}
	c.bytes, c.warned = bytes, false
	if bytes == 0 {
		c.log.Info("the memory limit of the cgroup was removed")
		return
	}
	c.log.Info("collecting garbage to stay within the memory limit of the cgroup",
		"limit", values.Bytes(bytes).String(), "target", values.Bytes(c.target()).String())
}
