// Package backup reads snapshots, and computes and applies the changes that restore one. It prints nothing.
package backup

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"

	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/files"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// Verify reads a whole snapshot and checks its checksum. It accepts formats that Read cannot parse:
// readable is then false, and info has only Format and Release.
func Verify(r io.Reader) (info fsm.SnapshotInfo, readable bool, err error) {
	info, err = fsm.Inspect(r)
	if errors.Is(err, store.ErrNewerFormat) && !errors.Is(err, fsm.ErrBadSnapshot) {
		return info, false, nil
	}
	return info, err == nil, err
}

// Snapshot is the part of a snapshot that inspecting and restoring need.
type Snapshot struct {
	fsm.SnapshotInfo
	Counts registry.Counts
	Names  Names

	registered map[registry.Name]bool // names that a connected nsqd had registered
	// recreated has the log index of the deletion for each topic that exists again, but has not been relisted.
	recreated map[string]uint64
	addresses []registry.NetworkAddress
	drained   []registry.ProducerID
}

// Read parses and verifies a snapshot. It rejects invalid topic and channel names.
func Read(r io.Reader) (s Snapshot, err error) {
	dir, err := files.TempDir("lookupctl-")
	if err != nil {
		return s, err
	}
	s.Names, s.registered, s.recreated = Names{}, map[registry.Name]bool{}, map[string]uint64{}
	err = fsm.ReadSnapshot(r, dir, func(info fsm.SnapshotInfo, v *store.View) error {
		s.SnapshotInfo, s.Counts, s.addresses, s.drained = info, v.Counts(), v.Addresses(), v.Drained()
		for _, topic := range v.Topics() {
			s.Names[topic] = v.Channels(topic)
			// A deletion after the topic's creation is that of another name with the same hash.
			deleted, relisted := v.ListingChanges(registry.Name{Topic: topic})
			if deleted = min(deleted, v.CreatedAt(registry.Name{Topic: topic})); deleted > 0 && relisted == 0 {
				s.recreated[topic] = deleted
			}
			for _, channel := range append([]string{""}, s.Names[topic]...) {
				if name := cmp.Or(channel, topic); !registry.ValidName(name) {
					return fmt.Errorf("%w: it contains the invalid name %.80q", fsm.ErrBadSnapshot, name)
				}
				s.registered[registry.Name{Topic: topic, Channel: channel}] = v.IsOffered(topic, channel)
			}
		}
		return nil
	})
	return s, errors.Join(err, os.RemoveAll(dir))
}

// ReadFile is Read for a file.
func ReadFile(path string) (Snapshot, error) {
	file, err := os.Open(path)
	if err != nil {
		return Snapshot{}, err
	}
	defer file.Close()
	s, err := Read(file)
	if err != nil {
		return s, fmt.Errorf("%s: %w", path, err)
	}
	return s, nil
}

// Plan is what a restore would change, and what it would leave.
type Plan struct {
	Changes []Change
	Kept    int                   // names that are not deleted because a connected nsqd has them
	Drains  []registry.ProducerID // drain marks of the backup, which are never restored
}

// PlanRestore compares the cluster's current state with a saved one. With replace, the plan also
// deletes names that the backup lacks; with force, even those that a connected nsqd has.
func PlanRestore(current, saved Snapshot, replace, force bool) Plan {
	plan := Plan{Changes: Creations(current.Names, saved.Names.Durable())}
	plan.Changes = append(plan.Changes, relistings(current, saved, plan.Changes)...)
	if replace {
		staying := Names{}
		maps.Copy(staying, saved.Names)
		for topic := range current.Names.Durable() {
			if _, isSaved := staying[topic]; !isSaved && current.registered[registry.Name{Topic: topic}] && !force {
				staying[topic] = nil // Its channels are judged one by one.
				plan.Kept++
			}
		}
		for _, c := range Deletions(current.Names, staying) {
			if current.registered[c.Name()] && !force {
				plan.Kept++
			} else {
				plan.Changes = append(plan.Changes, c)
			}
		}
	}
	for _, a := range saved.addresses {
		sameKey := func(b registry.NetworkAddress) bool { return a.NSQD == b.NSQD && a.Network == b.Network }
		if !slices.ContainsFunc(current.addresses, sameKey) {
			plan.Changes = append(plan.Changes, Change{kind: setAddress, address: &a})
		}
	}
	for _, id := range saved.drained {
		if !slices.Contains(current.drained, id) {
			plan.Drains = append(plan.Drains, id)
		}
	}
	return plan
}

// relistings returns a change for each saved topic that was deleted after the backup and exists again, because its
// lookups may still omit nsqds. A topic that has one of the creations is relisted by that.
func relistings(current, saved Snapshot, creations []Change) (changes []Change) {
	after := saved.Index
	if saved.ClusterID != current.ClusterID {
		after = 0 // The log indexes of two clusters cannot be compared.
	}
	topics := saved.Names.Durable()
	for _, c := range creations {
		delete(topics, c.Topic)
	}
	for _, topic := range slices.Sorted(maps.Keys(topics)) {
		if current.recreated[topic] > after {
			changes = append(changes, Change{Topic: topic, kind: relistTopic})
		}
	}
	return changes
}

// Confirmed returns the changes of p that the confirmed plan has too.
func (p Plan) Confirmed(confirmed Plan) []Change {
	known := map[string]bool{}
	for _, c := range confirmed.Changes {
		known[c.String()] = true
	}
	return slices.DeleteFunc(slices.Clone(p.Changes), func(c Change) bool { return !known[c.String()] })
}

// Prunable returns the names that the deletions among the changes remove from s, each topic after its channels.
func (s Snapshot) Prunable(changes []Change) (names []api.Name) {
	for _, c := range changes {
		if !c.IsDeletion() {
			continue
		}
		if c.Channel == "" {
			for _, channel := range s.Names[c.Topic] {
				names = append(names, api.Name{Topic: c.Topic, Channel: channel})
			}
		}
		names = append(names, api.Name(c.Name()))
	}
	return names
}
