package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/lookupd/lookupd/cluster/offline"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/output"
	"github.com/lookupd/lookupd/internal/text"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
	"github.com/lookupd/lookupd/store/datadir"
)

func newRecoverApply(e *env) *cobra.Command {
	cmd := e.change("apply DIR", "Create a new single-peer cluster from a stopped peer's data", recoverApply)
	cmd.Long = cmd.Short + `.
Copies the identity, log and snapshots first. All log entries are treated as committed, even if they never reached a
majority. Start the other peers only after 'lookupctl reset': with their old data they are still the old
cluster, and a majority of them takes changes beside the new one. A raft/peers.json in DIR must name that peer
alone, and is removed.`
	return cmd
}

func recoverPlan(_ context.Context, e *env, dirs []string) error {
	var all, aside []offline.Peer
	for _, dir := range dirs {
		r, err := examineForRecovery(dir)
		kept := datadir.SetAside(dir)
		switch {
		case err == nil:
			all = append(all, r)
		case r.Mismatch != nil || isUnreadable(err):
			e.out.Notef("Left out: %v", err)
			continue // Data from before a reset would pass for complete, although the peer has run since.
		case !errors.Is(err, datadir.ErrIdentityMissing) || len(kept) == 0:
			return withAdvice(err)
		}
		for _, dir := range kept {
			if r, err := examineForRecovery(dir); err == nil {
				aside = append(aside, r)
			} else { // Damage may be why this copy was set aside.
				e.out.Notef("Left out: %v", err)
			}
		}
	}
	found := slices.Concat(all, aside)
	if len(found) == 0 {
		return errors.New("none of these directories has data that can be used. " + lastResort)
	}
	if e.out.Format == output.JSON {
		return e.out.JSON(found)
	}
	for _, r := range all {
		if r.ClusterID != all[0].ClusterID {
			return fmt.Errorf("%s belongs to cluster %s, but %s to cluster %s. Name only directories of one cluster",
				all[0].Path, all[0].ClusterID, r.Path, r.ClusterID)
		}
	}
	all = slices.DeleteFunc(found, func(r offline.Peer) bool {
		other := r.ClusterID != found[0].ClusterID
		if other {
			e.out.Notef("Left out: %s belongs to another cluster, %s", r.Path, r.ClusterID)
		}
		return other
	})
	best := slices.MaxFunc(all, offline.Peer.Compare)
	e.out.Captionf("%s is the most advanced: entry %d of term %d.", best.Path, best.LastIndex, best.LastTerm)
	t := output.NewTable("DIRECTORY", "PEER", "LAST INDEX", "LAST TERM", "SNAPSHOT", "BEHIND", "+VOTERS")
	for _, r := range all {
		noteLostEntries(e, r)
		t.Add(r.Path, r.ID, r.LastIndex, r.LastTerm, r.Snapshot, best.LastIndex-min(r.LastIndex, best.LastIndex),
			idNames(r.Voters))
	}
	err := e.out.Table(all, t)
	e.out.Captionf("%s", whatMayBeLost(best, all))
	return err
}

// whatMayBeLost says whether the surviving voters have every acknowledged change, and what to do.
// Each such change is on a majority, so nothing is lost if the survivors intersect every majority.
func whatMayBeLost(best offline.Peer, all []offline.Peer) string {
	all = slices.DeleteFunc(slices.Clone(all), func(r offline.Peer) bool { return r.LostEntries > 0 })
	left, startable := 0, 0
	for _, voter := range best.Voters { // a directory and a copy of it are one voter
		if slices.ContainsFunc(all, func(r offline.Peer) bool { return r.ID == voter }) {
			left++
		}
		if slices.ContainsFunc(all, func(r offline.Peer) bool { return r.ID == voter && !datadir.IsSetAside(r.Path) }) {
			startable++
		}
	}
	voters, quorum := len(best.Voters), len(best.Voters)/2+1
	next := fmt.Sprintf("Next: lookupctl recover apply %s, start that peer, "+
		"then run 'lookupctl reset' on any others and start them with -join.", text.Quote(best.Path))
	switch {
	case startable >= quorum:
		return fmt.Sprintf("%d of %d voters are still available, which is a quorum. Start them; no recovery is needed.",
			left, voters)
	case left > voters-quorum:
		return fmt.Sprintf("%d of %d voters are still available, and have every acknowledged change.\n%s",
			left, voters, next)
	}
	return fmt.Sprintf("%d of %d voters are still available: "+
		"changes stored only on the missing peers will be lost.\n%s", left, voters, next)
}

// noteLostEntries warns about a peer whose log is shorter than it once was.
func noteLostEntries(e *env, r offline.Peer) {
	if r.LostEntries > 0 {
		e.out.Notef("The log in %s is damaged: it had reached entry %d, but ends at %d. "+
			"This peer cannot start, and may lack acknowledged changes.",
			r.Path, r.LastIndex+r.LostEntries, r.LastIndex)
	}
}

func idNames(ids []registry.NodeID) string {
	return strings.Join(mapped(ids, registry.NodeID.Name), ", ")
}

// examineForRecovery is offline.Examine, but it also fails for a directory that a recovery would reject.
func examineForRecovery(dir string) (offline.Peer, error) {
	r, err := offline.Examine(dir)
	if err == nil && r.Mismatch != nil {
		err = fmt.Errorf("%w. It cannot be started or recovered, but 'lookupctl raft state %s --save FILE' "+
			"writes what its log holds as a backup", r.Mismatch, text.Quote(dir))
	}
	return r, err
}

func isUnreadable(err error) bool {
	return errors.Is(err, store.ErrDamaged) || errors.Is(err, datadir.ErrLogMissing)
}

const lastResort = "Try the data directory of another peer. If none is usable, run 'lookupctl reset' on each, " +
	"start the peers as a new cluster, and run 'lookupctl snapshot restore' with the latest backup"

// withAdvice adds what to do about a directory that cannot be read.
func withAdvice(err error) error {
	switch {
	case errors.Is(err, datadir.ErrLocked):
		return fmt.Errorf("%w: stop the peer first", err)
	case isUnreadable(err):
		return fmt.Errorf("%w. %s", err, lastResort)
	}
	return err
}

func recoverApply(ctx context.Context, e *env, args []string) error {
	dir := args[0]
	r, err := examineForRecovery(dir)
	if err != nil {
		return withAdvice(err)
	}
	if err := offline.CheckPeersFile(dir, r.ID); err != nil {
		return err
	}
	// Resolve links and ".", so that the paths below refer to the real directory.
	if dir, err = filepath.EvalSymlinks(dir); err == nil {
		dir, err = filepath.Abs(dir)
	}
	if err != nil {
		return err
	}
	kept := dir
	if datadir.IsSetAside(kept) {
		dir = filepath.Dir(kept)
		e.out.Linef("The data move back to %s. What is there now is set aside.", dir)
	}
	// The backup goes inside dir, which may be a volume, or the only place where its owner may write.
	backup := filepath.Join(dir, "before-recovery-"+time.Now().UTC().Format("20060102T150405Z"))
	e.out.Linef("%s (%s) ends at entry %d of term %d; voters were %s.",
		r.ID.Name(), r.ID, r.LastIndex, r.LastTerm, idNames(r.Voters))
	noteLostEntries(e, r)
	e.out.Linef("It becomes the only voter of a new cluster. "+
		"All entries in its log are treated as committed.\nIts data are copied to %s first.", backup)
	if e.dryRun {
		return nil
	}
	if err := e.out.Confirm(ctx, "Recover from "+dir+"?"); err != nil {
		return err
	}
	if err := os.Mkdir(backup, 0o700); err != nil {
		return err // Never reuse an existing backup: it may be the only copy.
	}
	if dir != kept {
		if err := datadir.PutBack(kept); err != nil {
			return errors.Join(withAdvice(err), os.Remove(backup))
		}
	}
	defer syscall.Umask(syscall.Umask(0o077)) // Only the owner may read the backup.
	if err := errors.Join(copyData(backup, dir), keepOwners(backup, dir), ctx.Err()); err != nil {
		return errors.Join(fmt.Errorf("the data in %s could not be copied, so nothing was recovered: %w. Next: "+
			"lookupctl recover apply %s", dir, err, text.Quote(dir)), os.RemoveAll(backup))
	}
	syscall.Sync() // The backup must survive a power failure.
	done, err := offline.Recover(dir)
	if err := errors.Join(err, keepOwners(dir, backup)); err != nil {
		return fmt.Errorf("%w. The recovery failed. The data as they were are in %s", err, backup)
	}
	e.out.Linef("Recovered: cluster %s. Start this peer with its usual flags. "+
		"Then run 'lookupctl reset' on each of the others and start it with -join.", done.ClusterID)
	return nil
}

// copyData copies what a peer needs, but not what earlier resets and recoveries have kept.
func copyData(to, from string) error {
	for _, name := range []string{"node.json", "peers.json"} {
		text, err := os.ReadFile(filepath.Join(from, name))
		if err == nil {
			err = os.WriteFile(filepath.Join(to, name), text, 0o600)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return os.CopyFS(filepath.Join(to, "raft"), os.DirFS(filepath.Join(from, "raft")))
}

// keepOwners restores file ownership after root has written to dir. Each file gets the owner of its
// counterpart in before, or else lookupd's user.
func keepOwners(dir, before string) error {
	if os.Geteuid() != 0 {
		return nil // Any other user who can read the directory already owns it.
	}
	user, err := os.Stat(filepath.Join(before, "node.json")) // This file always belongs to lookupd's user.
	if err != nil {
		return err
	}
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		relative, err := filepath.Rel(dir, path)
		if err != nil {
			return err
		}
		was, err := os.Lstat(filepath.Join(before, relative))
		if errors.Is(err, fs.ErrNotExist) {
			was, err = user, nil
		}
		if err != nil {
			return err
		}
		owner := was.Sys().(*syscall.Stat_t)
		return os.Lchown(path, int(owner.Uid), int(owner.Gid))
	})
}

func newReset(e *env) *cobra.Command {
	var force bool
	cmd := e.change("reset DIR", "Make a stopped peer start over, and keep a copy of its data",
		func(ctx context.Context, e *env, args []string) error { return reset(ctx, e, args[0], force) })
	cmd.Long = cmd.Short + `.
The copy is in a new directory inside DIR. Delete it when you no longer need it. The peer gets a new id when it
starts, joins the cluster that -join leads to, and replaces the old entry of its name there. Reset one peer at a
time: the others must have a quorum, and the changes that you want to keep.`
	cmd.Flags().BoolVar(&force, "force", false, "reset the peer even if the others cannot go on without it")
	return cmd
}

func reset(ctx context.Context, e *env, dir string, force bool) error {
	switch r, err := offline.Examine(dir); {
	case errors.Is(err, datadir.ErrLocked), errors.Is(err, fs.ErrNotExist):
		return withAdvice(err)
	case err != nil:
		e.out.Linef("The data cannot be used: %v.", err)
	default:
		e.out.Linef("%s (%s) belongs to cluster %s with the voters %s.",
			r.ID.Name(), r.ID, r.ClusterID, idNames(r.Voters))
		others := len(r.Voters) - 1 + len(r.NonVoters)
		if slices.Contains(r.Voters, r.ID) && others > 0 && len(r.Voters)-1 <= len(r.Voters)/2 && !force {
			why, next := "the others have no majority without it", "Add a third peer first"
			if len(r.NonVoters) > 0 { // A peer that was just reset does not vote at first.
				why, next = idNames(r.NonVoters)+" did not vote yet when it stopped",
					"Start it again, and reset it when 'lookupctl status' says Healthy"
			}
			return fmt.Errorf("the cluster needs %s: %s. %s. If the cluster is to go on without it, "+
				"or was recovered, add --force", r.ID.Name(), why, next)
		}
	}
	if e.dryRun {
		return nil
	}
	if err := e.out.Confirm(ctx, "Make the peer of "+dir+" start over?"); err != nil {
		return err
	}
	kept, err := datadir.Reset(dir)
	if err != nil {
		return err
	}
	e.out.Linef("Done. The old data are in %s.\nStart the peer with its usual flags. "+
		"-join must name a peer of the cluster that it is to join.", kept)
	return nil
}
