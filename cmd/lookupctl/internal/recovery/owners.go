package recovery

import (
	"errors"
	"io/fs"
	"os"
	"regexp"
	"syscall"
)

// ownPath matches the relative paths in a data directory that lookupd and lookupctl create.
var ownPath = regexp.MustCompile(`^(LOCK|(node|peers)\.json(\.tmp)?|(state|before-(reset|recovery)-[^/]*)(/.*)?|` +
	`raft(/raft\.db(\.end|\.commit)?|/(snapshots|unusable)(/.*)?)?)$`)

// handOver gives the peer access to the files that a recovery by another user has written in dir. These are the ones
// of lookupd's files that only the current user can use, which includes what an interrupted recovery has left.
//
// They get the owner and the group of the log, and are shared with whoever may write to it. The peer must be able to
// use the log, and a recovery never replaces that file.
func handOver(dir string) error {
	root, err := os.OpenRoot(dir) // The peer's user must not be able to lead root out of dir with a link.
	if err != nil {
		return err
	}
	defer root.Close()
	log, err := root.Lstat("raft/raft.db")
	if err != nil {
		return err
	}
	owner := log.Sys().(*syscall.Stat_t)
	if identity, err := root.Lstat("node.json"); err == nil && isPrivate(log) && !isPrivate(identity) {
		owner = identity.Sys().(*syscall.Stat_t) // The log is a copy that an interrupted recovery has left.
	}
	uid, gid := int(owner.Uid), int(owner.Gid)
	var shared fs.FileMode
	for _, class := range []fs.FileMode{0o070, 0o007} {
		if log.Mode()&class&0o022 != 0 {
			shared |= class
		}
	}
	if os.Geteuid() != 0 {
		uid = -1 // Only root can give files away.
		if shared&0o070 == 0 {
			gid = -1
		}
	}
	return fs.WalkDir(root.FS(), ".", func(path string, entry fs.DirEntry, err error) error {
		switch {
		case path == ".":
			return err
		case !ownPath.MatchString(path) && entry.IsDir():
			return fs.SkipDir
		case !ownPath.MatchString(path), errors.Is(err, fs.ErrPermission): // That is another user's.
			return nil
		case err != nil:
			return err
		}
		info, err := root.Lstat(path)
		if err != nil || !isPrivate(info) {
			return err
		}
		if err := root.Lchown(path, uid, gid); err != nil || shared == 0 || isLink(info) {
			return err
		}
		if info.IsDir() {
			return root.Chmod(path, info.Mode()|shared)
		}
		return root.Chmod(path, info.Mode()|shared&0o066)
	})
}

// isPrivate reports whether a file belongs to the current user, and nobody else can write to it.
func isPrivate(info fs.FileInfo) bool {
	return int(info.Sys().(*syscall.Stat_t).Uid) == os.Geteuid() && (info.Mode()&0o022 == 0 || isLink(info))
}

func isLink(info fs.FileInfo) bool { return info.Mode()&fs.ModeSymlink != 0 }
