package nsqconn

import (
	"maps"
	"sync"
	"time"
)

// Uplink is the network link that the connections of one publisher share. While a slow upload fills it, the packets of
// the others are delayed and lost. That is no stall of their nsqds, and copies of their messages would make it worse.
// The zero value is ready to use.
type Uplink struct {
	mu    sync.Mutex
	moved map[*Conn]time.Time // moved has the time at which each connection's slow upload has last moved.
}

func (u *Uplink) noteUpload(c *Conn) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.moved == nil {
		u.moved = map[*Conn]time.Time{}
	}
	maps.DeleteFunc(u.moved, func(_ *Conn, at time.Time) bool { return time.Since(at) >= StallTimeout })
	u.moved[c] = time.Now()
}

// IsBusyFor reports whether a slow upload is moving on another connection than c.
func (u *Uplink) IsBusyFor(c *Conn) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	for other, at := range u.moved {
		if other != c && time.Since(at) < StallTimeout {
			return true
		}
	}
	return false
}
