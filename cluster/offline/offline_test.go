package offline_test

import (
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/cluster/offline"
	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
	"github.com/lookupd/lookupd/store/datadir"
)

func (p *peerData) configure(servers ...raft.Server) {
	p.append(raft.LogConfiguration, raft.EncodeConfiguration(raft.Configuration{Servers: servers}))
}

func TestCompareOrdersPeersLikeAnElection(t *testing.T) {
	peer := offline.Peer{Term: 9, LastTerm: 2, LastIndex: 10}
	for name, tt := range map[string]struct {
		other offline.Peer
		want  int
	}{
		"shorter log":               {offline.Peer{LastTerm: 2, LastIndex: 9}, 1},
		"longer log of an old term": {offline.Peer{LastTerm: 1, LastIndex: 99}, 1},
		"shorter log of a new term": {offline.Peer{LastTerm: 3, LastIndex: 5}, -1},
		"same log, other term":      {offline.Peer{Term: 20, LastTerm: 2, LastIndex: 10}, 0},
	} {
		if got := peer.Compare(tt.other); got != tt.want {
			t.Errorf("%s: Compare() = %d, want %d", name, got, tt.want)
		}
	}
}

func TestExamineAndRebuildSeeSnapshotAndLog(t *testing.T) {
	type ids = []registry.NodeID
	for name, tt := range map[string]struct {
		fill                  func(*peerData)
		first, last, snapshot uint64
		voters, nonVoters     ids
		topics                []string
	}{
		"log": {
			fill:  func(p *peerData) { p.createTopic("a"); p.createTopic("b") },
			first: 1, last: 2, topics: []string{"a", "b"},
		},
		"snapshot": {
			fill: func(p *peerData) { p.createTopic("a"); p.compact(p.contentAt(1, clusterID)) },
			last: 1, snapshot: 1, topics: []string{"a"},
		},
		"snapshot and log": {
			fill:  func(p *peerData) { p.createTopic("a"); p.compact(p.contentAt(1, clusterID)); p.createTopic("b") },
			first: 2, last: 2, snapshot: 1, topics: []string{"a", "b"},
		},
		"two snapshots, and no command at the end": {
			fill: func(p *peerData) {
				p.createTopic("a")
				p.compact(p.contentAt(1, clusterID))
				p.append(raft.LogNoop, nil)
				p.compact(p.contentAt(1, clusterID))
			},
			last: 2, snapshot: 2, topics: []string{"a"},
		},
		"a snapshot that has the entries up to the end mark": {
			fill: func(p *peerData) {
				p.createTopic("a")
				p.keepEndMark(func() { p.compact(p.contentAt(1, clusterID)) })
			},
			last: 1, snapshot: 1, topics: []string{"a"},
		},
		"two configurations": {
			fill: func(p *peerData) {
				p.configure(raft.Server{ID: "old"})
				p.configure(raft.Server{ID: "c"}, raft.Server{ID: "b", Suffrage: raft.Nonvoter}, raft.Server{ID: "a"})
				p.createTopic("a")
			},
			first: 1, last: 3, voters: ids{"a", "c"}, nonVoters: ids{"b"}, topics: []string{"a"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			path := writePeer(t, tt.fill)
			got, err := offline.Examine(path)
			must(t, err)
			want := offline.Peer{
				Path: path, ID: got.ID, ClusterID: clusterID, Epoch: 1, Term: 1,
				FirstLog: tt.first, LastTerm: 1, LastIndex: tt.last, Snapshot: tt.snapshot,
				Voters: append(ids{}, tt.voters...), NonVoters: append(ids{}, tt.nonVoters...),
				Lineage: got.Lineage, KeepsLineage: true,
			}
			if !reflect.DeepEqual(got, want) || got.Lineage.Last != tt.last || got.Lineage.Committed != tt.snapshot {
				t.Errorf("Examine() = %+v, want %+v", got, want)
			}
			must(t, offline.Rebuild(path, t.TempDir(), func(r io.Reader) error {
				return fsm.ReadSnapshot(r, t.TempDir(), func(_ fsm.SnapshotInfo, v *store.View) error {
					if topics := v.Topics(); !slices.Equal(topics, tt.topics) {
						t.Errorf("Rebuild() has the topics %v, want %v", topics, tt.topics)
					}
					return nil
				})
			}))
		})
	}
}

func TestReadLogStartsAndStopsWhereItIsTold(t *testing.T) {
	path := writePeer(t, func(p *peerData) {
		p.configure(raft.Server{ID: "a"})
		p.append(raft.LogNoop, nil)
		p.createTopic("a")
		p.append(raft.LogBarrier, nil)
	})
	for _, tt := range []struct {
		from  uint64
		limit int
		want  []string
	}{
		{0, 9, []string{"1 configuration", "2 noop", "3 command", "4 barrier"}},
		{2, 2, []string{"2 noop", "3 command"}},
		{5, 9, nil},
	} {
		var got []string
		must(t, offline.ReadLog(path, tt.from, func(e offline.Entry) bool {
			got = append(got, fmt.Sprint(e.Index, " ", e.Kind))
			return len(got) < tt.limit
		}))
		if !slices.Equal(got, tt.want) {
			t.Errorf("%d entries from %d: got %q, want %q", tt.limit, tt.from, got, tt.want)
		}
	}
}

func TestExamineReportsTheLogOfAnotherPeer(t *testing.T) {
	t.Parallel()
	peer, err := offline.Examine(writePeer(t, func(p *peerData) { must(t, p.log.SetOwner("b-00000002", 0, 1)) }))
	if err != nil || !errors.Is(peer.Mismatch, datadir.ErrLogForeign) {
		t.Errorf("Examine() = %+v, %v, want the mismatch ErrLogForeign", peer, err)
	}
}

func TestRebuildFailsInsteadOfLosingEntries(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		fill func(*peerData)
		want error
	}{
		"gap":          {func(p *peerData) { must(t, p.log.DeleteRange(1, 1)); p.createTopic("b") }, store.ErrDamaged},
		"bad entry":    {func(p *peerData) { p.append(raft.LogCommand, []byte("garbage")) }, fsm.ErrBadBatch},
		"bad snapshot": {(*peerData).addUnrestorableSnapshot, store.ErrDamaged},
	} {
		path := writePeer(t, func(p *peerData) {
			p.createTopic("before")
			tt.fill(p)
		})
		if err := offline.Rebuild(path, t.TempDir(), func(io.Reader) error { return nil }); !errors.Is(err, tt.want) {
			t.Errorf("%s: Rebuild() = %v, want %v", name, err, tt.want)
		}
	}
}
