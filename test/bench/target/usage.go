package target

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Usage returns the processor time that the process has used, 0 if it is gone. It reads the CPU clock of the process,
// which counts nanoseconds, whereas /proc counts ticks of 10 ms.
func (n *Node) Usage() time.Duration { return CPUTime(n.PID()) }

// CPUTime is Node.Usage for any process.
func CPUTime(pid int) time.Duration {
	clock := int32(^pid<<3 | 2) // This is what clock_getcpuclockid(3) returns on Linux.
	var used unix.Timespec
	if pid <= 0 || unix.ClockGettime(clock, &used) != nil {
		return 0
	}
	return time.Duration(used.Nano())
}

// Memory returns bytes of /proc/PID/status: VmRSS is all that is resident,
// RssAnon the part of it that is no mapped file.
func (n *Node) Memory(field string) (int64, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.PID()))
	if err != nil {
		return 0, err
	}
	return statusBytes(string(text), field)
}

// Written returns how many bytes the target's processes have sent to storage: the pages that they made dirty.
func (t *Target) Written() (sum int64, _ error) {
	for _, n := range t.Nodes {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", n.PID()))
		if err != nil {
			return 0, err
		}
		var written int64
		_, rest, _ := strings.Cut(string(text), "\nwrite_bytes:")
		if _, err := fmt.Sscan(rest, &written); err != nil {
			return 0, fmt.Errorf("write_bytes of /proc/%d/io: %w", n.PID(), err)
		}
		sum += written
	}
	return sum, nil
}

func statusBytes(status, field string) (int64, error) {
	for line := range strings.Lines(status) {
		if rest, ok := strings.CutPrefix(line, field+":"); ok {
			kib, err := strconv.ParseInt(strings.TrimSuffix(strings.TrimSpace(rest), " kB"), 10, 64)
			return kib << 10, err
		}
	}
	return 0, fmt.Errorf("/proc/PID/status has no %s", field)
}

// DiskBytes returns what the files below dir take on disk.
func DiskBytes(dir string) (int64, error) {
	var sum int64
	err := filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := entry.Info()
		if errors.Is(err, fs.ErrNotExist) {
			return nil // a snapshot that made room for the next
		}
		if err != nil {
			return err
		}
		if stat, ok := info.Sys().(*syscall.Stat_t); ok && info.Mode().IsRegular() {
			sum += stat.Blocks * 512
		}
		return nil
	})
	return sum, err
}
