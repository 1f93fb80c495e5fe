package main

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/cluster/offline"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/store/raftlog"
)

// In these tests disks go back in time. Nobody may serve a mix of two histories, the side in use must keep serving, and
// the other side must keep its data.

// loseMajority kills all three peers, and reverts a and b. It returns the topics that only c still has. during runs
// after these have been created.
func (c *testCluster) loseMajority(during func()) (lost []string) {
	revert := snapshotDisks(c.peers[:2]...)
	lost = c.peers[2].createTopics("lost", 10)
	during()
	killAll(c.peers...)
	revert()
	return lost
}

// transfer begins a new term.
func (c *testCluster) transfer() {
	leader, _ := c.leader()
	leader.must(http.MethodPost, api.PathLeaderTransfer, "{}")
	time.Sleep(time.Second)
}

func TestRevertedPeerExitsIfItWasSeenFurther(t *testing.T) {
	runCluster(t, 3, func(_ *testing.T, c *testCluster) {
		// The peer that was cut off must not be elected without the write that only the other two have.
		reverted, followers := c.leader()
		lagging, intact := followers[0], followers[1]
		revert := snapshotDisks(reverted)
		seen := reverted.createTopics("seen", 1)
		c.Cut(lagging.Host)
		acknowledged := reverted.createTopics("acknowledged", 1)
		killAll(reverted, intact)
		c.Heal()
		revert()
		reverted.wantFailedStart(cluster.ErrOldCopy)
		startAll(intact)
		awaitServing(lagging)
		wantTopics(followers, seen, acknowledged)
	})
}

func TestRevertedMajorityCatchesUpOnceTheRunningPeerHasRestarted(t *testing.T) {
	runCluster(t, 3, func(_ *testing.T, c *testCluster) {
		majority, intact := c.peers[:2], c.peers[2]
		revert := snapshotDisks(majority...)
		lost := intact.createTopics("lost", 3)
		time.Sleep(3 * time.Second)
		killAll(majority...)
		revert()
		for _, p := range majority {
			p.wantFailedStart(cluster.ErrOldCopy)
		}
		time.Sleep(time.Minute)
		intact.awaitProblem(api.LevelCrit, "a, b came with an old copy", "restart c, and then start a, b")
		intact.stop()
		startAll(intact, majority[0], majority[1])
		wantTopics(c.peers, lost)
		intact.awaitVoters(3)
	})
}

func TestAdviceToResetAPeerEndsWithItsReset(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader, followers := c.leader()
		p := followers[0]
		revert := snapshotDisks(p)
		p.createTopics("lost", 1)
		p.kill()
		revert()
		p.wantFailedStart(cluster.ErrOldCopy)
		leader.awaitProblem(api.LevelCrit, p.name+" came with an old copy", "lookupctl reset")
		p.dataPath = t.TempDir() + "/data"
		p.start()
		if time.Sleep(time.Second); strings.Contains(leader.status().Sentence, "Problem") {
			t.Errorf("the status is %q", leader.status().Sentence)
		}
	})
}

// The mark names an index that the log has, but another entry than the uncommitted one there.
func TestCommitMarkOfAnotherLogProtectsNothing(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader, followers := c.leader()
		p := followers[0]
		p.stop()
		c.transfer()
		p.withLog(func(log *raftlog.Log) {
			last := log.Found().Last
			for i := range uint64(9) {
				noError(t, log.StoreLog(&raft.Log{Index: last.Index + 1 + i, Term: last.Term, Type: raft.LogBarrier}))
			}
		})
		copyFile(t, leader.commitMarkPath(), p.commitMarkPath())
		startAll(p)
	})
}

// The lost start has written one batch, which the next start must not take for its own first one.
func TestRevertedPeerCatchesUpAndLosesNoWrite(t *testing.T) {
	for name, isUpgrade := range map[string]bool{"this release": false, "a disk of 0.6.0": true} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 3, func(t *testing.T, c *testCluster) {
				_, followers := c.leader()
				p := followers[0]
				if p.stop(); isUpgrade {
					p.rollBack()
				}
				revert := snapshotDisks(p)
				startAll(p)
				earlier := p.createTopics("earlier", 1)
				lostEpoch := p.daemon.node.Epoch()
				killAll(c.peers...)
				revert()
				startAll(c.othersThan(p)...)
				if p.start(); isUpgrade {
					if err := p.awaitExit(); !errors.Is(err, cluster.ErrDisplaced) || exitFor(err).code != exitFailed {
						t.Fatalf("with the epoch of the lost start, the peer exits with %v", err)
					}
					p.start()
				}
				awaitServing(p)
				if epoch := p.daemon.node.Epoch(); epoch <= lostEpoch {
					t.Errorf("the epoch is %d after %d", epoch, lostEpoch)
				}
				wantTopics(c.peers, earlier, p.createTopics("later", 1))
			})
		})
	}
}

func TestRevertedMajorityCatchesUpWithTheIntactPeer(t *testing.T) {
	for name, test := range map[string]struct {
		order     string
		isUpgrade bool
	}{
		"it starts first":          {order: "cab"},
		"it starts last":           {order: "abc"},
		"the disks are from 0.6.0": {order: "cab", isUpgrade: true},
	} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 3, func(_ *testing.T, c *testCluster) {
				lost := c.loseMajority(func() {
					for _, p := range c.peers[:2] { // The intact peer remembers these starts.
						p.stop()
						startAll(p)
					}
					time.Sleep(3 * time.Second)
				})
				for _, name := range test.order {
					p := c.peers[name-'a']
					if test.isUpgrade && name != 'c' {
						p.rollBack()
					}
					p.start()
				}
				awaitServing(c.peers...)
				wantTopics(c.peers, lost)
			})
		})
	}
}

func TestRevertedMajorityWaitsForTheIntactPeerUntilItRestarts(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		a, b, intact := c.peers[0], c.peers[1], c.peers[2]
		c.loseMajority(func() {})
		intact.start()
		a.start()
		b.start()
		intact.kill()
		reports := func() bool { return strings.Contains(a.status().Sentence, "Problem") }
		startStopwatch(t).expect(9*time.Second, 12*time.Second, "the status names the peer", reports)
		time.Sleep(time.Minute)
		a.awaitProblem(api.LevelCrit, "c has committed changes that are lost at a, b", "start c")
		if next := a.problems("quorum")[0].Next; a.serves() || b.serves() || !strings.HasPrefix(next, "start c") {
			t.Fatalf("a peer serves, or the advice for the quorum is %q", next)
		}
		a.stop()
		b.stop()
		startAll(a, b)
	})
}

func TestIntactPeerYieldsToAMajorityThatHasGoneOn(t *testing.T) {
	for name, test := range map[string]struct {
		newTopics, lostTerms int
		// The intact peer has a Raft snapshot, meets the others only after its start, or has last run 0.6.0.
		hasSnapshot, meetsLate, isUpgrade bool
	}{
		"it is ahead":                   {},
		"it is behind":                  {newTopics: 30},
		"it has used their term":        {newTopics: 30, lostTerms: 1, meetsLate: true},
		"it has a later term":           {newTopics: 30, lostTerms: 3, meetsLate: true},
		"its hashes differ":             {newTopics: 15, hasSnapshot: true, meetsLate: true},
		"a later term after an upgrade": {newTopics: 30, lostTerms: 3, isUpgrade: true},
		"a snapshot before its upgrade": {hasSnapshot: true, isUpgrade: true},
	} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 3, func(t *testing.T, c *testCluster) {
				majority, intact := c.peers[:2], c.peers[2]
				var later []string
				lost := c.loseMajority(func() {
					for range test.lostTerms {
						c.transfer()
					}
					if later = intact.createTopics("later", 1); test.hasSnapshot {
						intact.takeSnapshot()
					}
				})
				startAll(majority...)
				created := majority[0].createTopics("new", test.newTopics)
				if test.isUpgrade {
					intact.rollBack()
				}
				before, term := intact.examine(), majority[0].status().Term

				if test.meetsLate {
					c.Cut(intact.Host)
					intact.start()
					time.Sleep(9 * time.Second) // The first comparison of the hashes is about to begin.
					c.Heal()
					intact.wantExitUnready(cluster.ErrAhead)
				} else {
					intact.wantFailedStart(cluster.ErrAhead)
				}
				if after := intact.examine(); after.LastIndex != before.LastIndex || after.LastTerm != before.LastTerm {
					t.Errorf("the log has changed from %+v to %+v", before, after)
				}
				wantTopics(majority, created)
				if now := majority[0].status().Term; now != term {
					t.Errorf("the leader of term %d was deposed in term %d", term, now)
				}
				if !test.isUpgrade {
					majority[0].awaitProblem(api.LevelCrit, "the history of c differs", "docs/recovery.md")
				}

				killAll(majority...)
				intact.recoverAlone()
				startAll(intact)
				wantTopics(c.peers[2:], lost, later)
			})
		})
	}
}

// The peer has seen the others further than they start, but it must not lock out those that are in use.
func TestIntactPeerThatWasCutOffYieldsToo(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		majority, intact := c.peers[:2], c.peers[2]
		revert := snapshotDisks(majority...)
		c.transfer()
		if c.transfer(); !intact.daemon.node.IsLeader() { // Its last requests arrive once the network has healed.
			intact.must(http.MethodPost, api.PathLeaderTransfer+"?to=c", "")
		}
		intact.createTopics("lost", 10)
		time.Sleep(3 * time.Second)
		c.Cut(intact.Host)
		killAll(majority...)
		revert()
		startAll(majority...)
		created, term := majority[0].createTopics("new", 1), majority[0].daemon.node.RaftInfo().Term
		c.Heal()
		if err := intact.awaitExit(); !errors.Is(err, cluster.ErrAhead) {
			t.Errorf("the peer exits with %v", err)
		}
		wantTopics(majority, created)
		if now := majority[0].status().Term; now != term {
			t.Errorf("the leader of term %d was deposed in term %d", term, now)
		}
	})
}

func TestTwoHistoriesWithoutAQuorum(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		a, b, intact := c.peers[0], c.peers[1], c.peers[2]
		c.loseMajority(func() {})
		startAll(a, b)
		created := a.createTopics("new", 1)
		killAll(a, b)
		a.start()
		intact.start()
		time.Sleep(30 * time.Second)
		for _, p := range []*testPeer{a, intact} {
			p.awaitProblem(api.LevelCrit, "the history of c differs from that of a", "docs/recovery.md")
			if p.serves() || len(p.fatal) > 0 || len(p.problems("state")) != 1 {
				t.Errorf("%s serves, has exited, or finds %+v", p.name, p.problems("state"))
			}
		}
		b.start()
		intact.wantExitUnready(cluster.ErrAhead)
		wantTopics(c.peers[:2], created)
	})
}

// Raft would not let the two vote for the intact peer, so they must not wait for it.
func TestRevertedMajorityThatHasJustElectedALeaderGoesOn(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.loseMajority(func() {})
		elected := time.Now()
		for _, p := range c.peers[:2] {
			p.withLog(func(log *raftlog.Log) {
				noop := &raft.Log{Index: log.Found().Last.Index + 1, Term: 9, Type: raft.LogNoop, AppendedAt: elected}
				noError(t, errors.Join(log.SetUint64([]byte("CurrentTerm"), noop.Term), log.StoreLog(noop)))
			})
		}
		c.peers[2].start()
		startAll(c.peers[:2]...)
		c.peers[2].wantExitUnready(cluster.ErrAhead)
	})
}

// A leader that resumes from a snapshot of its memory appends other entries in the same term. A follower that had the
// earlier ones then differs from it only in their stamps.
func TestEntriesOfAResumedLeaderAreNotMixed(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader, followers := c.leader()
		leader.createTopics("first", 1)
		p := followers[0]
		p.stop()
		last := p.examine().LastIndex
		p.editLog(func(log *raftboltdb.BoltStore, _ *raftlog.Stable) {
			var entry raft.Log
			noError(t, log.GetLog(last, &entry))
			entry.AppendedAt = entry.AppendedAt.Add(time.Nanosecond)
			noError(t, log.StoreLog(&entry))
		})
		leader.createTopics("second", 1)
		p.wantFailedStart(cluster.ErrAhead)
	})
}

func TestRevertedVotersWaitOnlyForAVoterThatTheyKnow(t *testing.T) {
	for name, flags := range map[string][]string{"a non-voter": {"-non-voter"}, "a later voter": nil} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 3, func(t *testing.T, c *testCluster) {
				revert := snapshotDisks(c.peers...)
				d := c.newPeer("d", append(flags, c.joinFlag())...)
				if startAll(d); flags == nil {
					d.awaitVoters(4)
				} else {
					revert = snapshotDisks(c.peers...)
				}
				d.createTopics("lost", 1)
				time.Sleep(3 * time.Second)
				killAll(c.peers...)
				revert()
				startAll(c.peers...)
				// The voter is no member of the cluster in use.
				if err := d.awaitExit(); exitFor(err).code != exitRefused {
					t.Errorf("d exits with %v", err)
				}
				wantTopics(c.peers)
			})
		})
	}
}

// The reverted peer is the only voter that it knows of, so it needs nobody to go on.
func TestPeerThatGoesBackToBeingAloneIsNamedOnBothSides(t *testing.T) {
	runCluster(t, 1, func(_ *testing.T, c *testCluster) {
		a, b, revert := c.peers[0], c.newPeer("b", "-join=a"), snapshotDisks(c.peers[0])
		startAll(b, c.newPeer("c", "-join=a"))
		a.awaitVoters(3)
		a.kill()
		revert()
		a.start()
		a.awaitProblem(api.LevelCrit, "differs from that of a", "docs/recovery.md")
		b.awaitProblem(api.LevelCrit, "differs from that of", "docs/recovery.md")
		b.createTopics("served", 1)
	})
}

// The leader's log no longer reaches back to the follower's, so the lineage has to come with the snapshot.
func TestRaftSnapshotReplacesOnlyItsOwnHistory(t *testing.T) {
	for name, test := range map[string]struct{ isFork, isUpgrade bool }{
		"another history":              {isFork: true},
		"the same history":             {},
		"a history that 0.6.0 has cut": {isUpgrade: true},
	} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 3, func(t *testing.T, c *testCluster) {
				majority, p := c.peers[:2], c.peers[2]
				var topics []string
				if test.isFork {
					c.loseMajority(func() {})
				} else {
					topics = p.createTopics("early", 10)
					killAll(c.peers...)
				}
				majority[0].trailingLogs, majority[1].trailingLogs = 1, 1
				startAll(majority...)
				topics = append(topics, majority[0].createTopics("new", 20)...)
				c.transfer()
				for _, other := range majority {
					other.takeSnapshot()
					if other.stop(); test.isUpgrade {
						other.rollBack()
					}
					startAll(other)
				}
				if test.isFork {
					p.wantFailedStart(cluster.ErrAhead)
					return
				}
				startAll(p)
				p.stop()
				if got := p.examine(); got.FirstLog == 1 || (got.Lineage.At(got.Snapshot).ID == 0) != test.isUpgrade {
					t.Errorf("after the snapshot, the peer has %+v", got)
				}
				startAll(p)
				wantTopics(c.peers, topics)
			})
		})
	}
}

func TestHealthyElectionsReportNoProblem(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.SetLatency(5 * time.Millisecond) // Entries then overtake heartbeats.
		leader, followers := c.leader()
		lagging := followers[0]
		c.CutPort(lagging.Host, 4162, leader.Host) // It still hears of the leader's commits.
		lagging.kill()
		topics := leader.createTopics("missed", 20)
		followers[1].kill()
		lagging.start()
		leader.kill()
		time.Sleep(30 * time.Second)
		if sentence := lagging.status().Sentence; strings.Contains(sentence, "Problem") {
			t.Errorf("a peer that lags has the status %q", sentence)
		}
		c.Heal()
		startAll(leader, followers[1])
		awaitServing(lagging)
		c.transfer()
		wantTopics(c.peers, topics, lagging.createTopics("last", 20))
		for _, p := range c.peers {
			for _, text := range []string{"history", "no part in elections"} {
				if strings.Contains(p.log.String(), text) {
					t.Errorf("%s has logged %q", p.name, text)
				}
			}
		}
	})
}

func TestIdleClusterDoesNotWriteItsCommitMark(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		time.Sleep(5 * time.Second)
		for _, p := range c.peers {
			noError(t, os.Truncate(p.commitMarkPath(), 0))
		}
		time.Sleep(time.Minute)
		for _, p := range c.peers {
			if mark, err := os.ReadFile(p.commitMarkPath()); err != nil || len(mark) > 0 {
				t.Errorf("%s has written %q, %v", p.name, mark, err)
			}
		}
	})
}

// 0.6.0 opens a log only if its epoch is that of the identity, or the next one.
func TestInterruptedUpgradeCanBeRolledBack(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *testCluster) {
		p := c.peers[0]
		p.stop()
		p.rollBack()
		// The identity is written through this name after the log, and a pipe cannot be synced.
		pipe := filepath.Join(p.dataPath, "node.json.tmp")
		for range 2 {
			noError(t, errors.Join(os.RemoveAll(pipe), syscall.Mkfifo(pipe, 0o600)))
			reader, err := os.OpenFile(pipe, os.O_RDONLY|syscall.O_NONBLOCK, 0)
			noError(t, err)
			p.wantFailedStart(syscall.EINVAL)
			noError(t, errors.Join(reader.Close(), os.RemoveAll(pipe)))
			identity, err := offline.Examine(p.dataPath)
			noError(t, err)
			p.editLog(func(_ *raftboltdb.BoltStore, stable *raftlog.Stable) {
				if stable.Epoch != identity.Epoch+1 {
					t.Errorf("the log has the epoch %d, and the identity %d", stable.Epoch, identity.Epoch)
				}
			})
		}
		startAll(p)
	})
}
