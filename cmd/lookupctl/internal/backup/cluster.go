package backup

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"regexp"

	"github.com/lookupd/lookupd/fsm"
)

const (
	magic = "lookupd\n"
	// maxHeader is more than the longest header of a snapshot.
	maxHeader      = 1024
	unknownCluster = "unknown"
)

var (
	// clusterField matches a cluster ID and its length. It finds the ID in a header of a newer format, so that an older
	// lookupctl does not keep one more file each day.
	clusterField = regexp.MustCompile("\x00\x20([0-9a-f]{32})")
	safeID       = regexp.MustCompile(`^[\w-]{1,64}$`)
)

// KeepAs returns an unused name under which to keep the file at path before the one at replacement takes its place.
// It returns "" if nothing needs to be kept, because that file is no backup, or one of the same cluster. After a loss
// of all data, a scheduled backup would otherwise replace the only copy by that of the new, empty cluster.
func KeepAs(path, replacement string) (string, error) {
	old := clusterOf(path)
	if old == "" || old != unknownCluster && old == clusterOf(replacement) {
		return "", nil
	}
	first := path + ".cluster-" + old
	for n, name := 2, first; ; n, name = n+1, fmt.Sprintf("%s.%d", first, n) {
		if _, err := os.Lstat(name); errors.Is(err, fs.ErrNotExist) {
			return name, nil
		} else if err != nil {
			return "", err
		}
	}
}

// clusterOf returns the ID of the cluster whose backup the file at path is. It returns "" if that is no backup, and
// unknownCluster if it may be one. It reads only the header.
func clusterOf(path string) string {
	if info, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) || err == nil && !info.Mode().IsRegular() {
		return ""
	}
	file, err := os.Open(path)
	if err != nil {
		return unknownCluster
	}
	defer file.Close()
	header, err := io.ReadAll(io.LimitReader(file, maxHeader))
	// Inspect returns the header even though the rest is missing.
	if info, _ := fsm.Inspect(bytes.NewReader(header)); safeID.MatchString(info.ClusterID) {
		return info.ClusterID
	}
	if err == nil && !bytes.HasPrefix(header, []byte(magic)) {
		return ""
	}
	if found := clusterField.FindSubmatch(header); found != nil {
		return string(found[1])
	}
	return unknownCluster
}
