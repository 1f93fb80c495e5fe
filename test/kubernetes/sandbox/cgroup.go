package sandbox

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const cgroupRoot = "/sys/fs/cgroup"

// hierarchy is a mounted cgroup file system. A host has one of version 2, one for each controller of version 1,
// or both.
type hierarchy struct{ path, fsType, options string }

// forHierarchies calls f for each hierarchy that is mounted now.
func forHierarchies(f func(hierarchy) error) error {
	all, err := hierarchies()
	for _, h := range all {
		err = errors.Join(err, f(h))
	}
	return err
}

func hierarchies() (all []hierarchy, err error) {
	mounts, err := os.ReadFile("/proc/self/mounts")
	for line := range strings.Lines(string(mounts)) {
		if f := strings.Fields(line); strings.HasPrefix(f[2], "cgroup") && strings.HasPrefix(f[1], cgroupRoot) {
			all = append(all, hierarchy{path: f[1], fsType: f[2], options: f[3]})
		}
	}
	return all, err
}

// createCgroups creates a cgroup in each hierarchy.
func createCgroups(name string) error {
	return forHierarchies(func(h hierarchy) error {
		dir := filepath.Join(h.path, name)
		if err := os.Mkdir(dir, 0o755); err != nil || !slices.Contains(strings.Split(h.options, ","), "cpuset") {
			return err
		}
		// A new cpuset of version 1 has neither CPUs nor memory.
		return shell("cd %s; cat ../cpuset.cpus >cpuset.cpus; cat ../cpuset.mems >cpuset.mems", dir)
	})
}

// joinCgroups moves this process into a cgroup of each hierarchy.
func joinCgroups(name string) error {
	return forHierarchies(func(h hierarchy) error {
		return os.WriteFile(filepath.Join(h.path, name, "cgroup.procs"), []byte("0"), 0)
	})
}

// delegateControllers lets the children of a version 2 cgroup use its controllers. It must have no processes itself.
func delegateControllers(name string) error {
	return forHierarchies(func(h hierarchy) error {
		if h.fsType != "cgroup2" {
			return nil
		}
		return shell("cd %s; for c in $(cat cgroup.controllers); do echo +$c >cgroup.subtree_control; done",
			filepath.Join(h.path, name))
	})
}

// removeCgroups removes a cgroup and its descendants from each hierarchy, once their processes have ended.
func removeCgroups(name string) error {
	return forHierarchies(func(h hierarchy) error {
		dir := filepath.Join(h.path, name)
		if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return Poll(time.Minute, func() error { return shell("find %s -depth -type d -delete", dir) })
	})
}
