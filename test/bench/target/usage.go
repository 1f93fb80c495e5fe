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
)

// clockTick is the unit of /proc/PID/stat; Linux has had no other for user space.
const clockTick = time.Second / 100

// Usage returns the processor time that the process has used, 0 if it is gone.
func (n *Node) Usage() time.Duration {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", n.PID()))
	if err != nil {
		return 0
	}
	used, err := usageOf(string(text))
	if err != nil {
		return 0
	}
	return used
}

// usageOf reads user and system time out of /proc/PID/stat: fields 14 and 15,
// counted after the name, which may hold anything.
func usageOf(stat string) (time.Duration, error) {
	fields := strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:])
	const user, system = 11, 12
	if len(fields) <= system {
		return 0, errors.New("/proc/PID/stat is too short")
	}
	var ticks int64
	for _, f := range []string{fields[user], fields[system]} {
		n, err := strconv.ParseInt(f, 10, 64)
		if err != nil {
			return 0, err
		}
		ticks += n
	}
	return time.Duration(ticks) * clockTick, nil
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
