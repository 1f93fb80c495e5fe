package cluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/registry"
)

// The tests in this file pin behaviour of hashicorp/raft that its documentation does not promise.
// docs/dev/consensus.md lists what relies on it.

// bareRaft is the library with its own in-memory parts. The hooks must be set before start.
type bareRaft struct {
	*replica
	store     hookedStore
	transport hookedTransport
}

type hookedStore struct {
	*raft.InmemStore
	onWrite func(key string) // key is empty for log entries.
}

func (s *hookedStore) StoreLogs(logs []*raft.Log) error {
	s.onWrite("")
	return s.InmemStore.StoreLogs(logs)
}

func (s *hookedStore) Set(key, value []byte) error {
	s.onWrite(string(key))
	return s.InmemStore.Set(key, value)
}

func (s *hookedStore) SetUint64(key []byte, value uint64) error {
	s.onWrite(string(key))
	return s.InmemStore.SetUint64(key, value)
}

// hookedTransport stands for followers that grant and store everything.
type hookedTransport struct {
	*raft.InmemTransport
	onRequest func(request any)
}

func (h *hookedTransport) AppendEntries(
	_ raft.ServerID, _ raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	h.onRequest(req)
	resp.Term, resp.Success = req.Term, true
	return nil
}

func (h *hookedTransport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

func (h *hookedTransport) TimeoutNow(
	_ raft.ServerID, _ raft.ServerAddress, req *raft.TimeoutNowRequest, _ *raft.TimeoutNowResponse,
) error {
	h.onRequest(req)
	return nil
}

func newBareRaft() *bareRaft {
	_, transport := raft.NewInmemTransport("a")
	return &bareRaft{
		store:     hookedStore{InmemStore: raft.NewInmemStore(), onWrite: func(string) {}},
		transport: hookedTransport{InmemTransport: transport, onRequest: func(any) {}},
	}
}

// start starts a Raft without a configuration. It must run in a synctest bubble.
func (b *bareRaft) start(t *testing.T) {
	t.Helper()
	cfg := raft.DefaultConfig()
	cfg.LocalID, cfg.Logger = "a", hclog.NewNullLogger()
	r, err := raft.NewRaft(cfg, &raft.MockFSM{}, &b.store, &b.store, raft.NewInmemSnapshotStore(), &b.transport)
	if err != nil {
		t.Fatal(err)
	}
	b.replica = &replica{Raft: r}
	t.Cleanup(func() { _ = r.Shutdown().Error() })
}

// lead makes the Raft the only voter, and waits until it leads.
func (b *bareRaft) lead(t *testing.T) {
	t.Helper()
	if err := b.BootstrapCluster(firstConfiguration([]registry.NodeID{"a"})).Error(); err != nil {
		t.Fatal(err)
	}
	<-b.LeaderCh()
	synctest.Wait()
}

func TestRaftPingWaitsForTheMainLoopAndChangesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, disk := newBareRaft(), make(chan struct{})
		b.store.onWrite = func(key string) {
			if key == "" && b.LastIndex() == 2 { // The configuration and the leader's no-op are stored.
				<-disk
			}
		}
		b.start(t)
		if err := b.ping(t.Context()); err != nil {
			t.Fatal(err)
		}
		b.lead(t) // This fails if the ping has bootstrapped anything.

		b.Apply([]byte("entry"), 0)
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if b.ping(ctx) == nil {
			t.Error("ping has returned while the main loop was writing")
		}
		close(disk)
		if err := b.ping(t.Context()); err != nil || b.LastIndex() != 3 {
			t.Errorf("ping() = %v at index %d", err, b.LastIndex())
		}
	})
}

func TestRaftRaisesItsTermBeforeItVotes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBareRaft()
		b.start(t)
		synctest.Wait()
		var writes []string
		b.store.onWrite = func(key string) { writes = append(writes, fmt.Sprint(key, " in ", b.CurrentTerm())) }
		_, candidate := raft.NewInmemTransport("b")
		candidate.Connect("a", b.transport.InmemTransport)
		req, resp := &raft.RequestVoteRequest{Term: 7}, &raft.RequestVoteResponse{}
		req.RPCHeader = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("b"), Addr: []byte("b")}
		if err := candidate.RequestVote("a", "a", req, resp); err != nil || !resp.Granted {
			t.Fatalf("RequestVote() = %+v, %v", resp, err)
		}
		if want := []string{"CurrentTerm in 0", "LastVoteTerm in 7", "LastVoteCand in 7"}; !slices.Equal(writes, want) {
			t.Errorf("writes = %q, want %q", writes, want)
		}
	})
}

func TestRaftReportsAnUncommittedConfiguration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, network := newBareRaft(), make(chan struct{})
		var cut atomic.Bool
		b.transport.onRequest = func(any) {
			if cut.Load() {
				<-network
			}
		}
		b.start(t)
		defer close(network)
		b.lead(t)
		if err := b.AddVoter("b", "b", 0, 0).Error(); err != nil {
			t.Fatal(err)
		}
		cut.Store(true)
		b.AddVoter("c", "c", 0, 0)
		synctest.Wait()
		if voters := b.voters(); len(voters) != 3 || b.CommitIndex() == b.LastIndex() {
			t.Errorf("voters = %v with %d of %d entries committed", voters, b.CommitIndex(), b.LastIndex())
		}
	})
}

// The transport recognizes heartbeats by their empty fields, and the failover expects a request from an idle leader
// at least every two CommitTimeouts.
func TestRaftRequestsOfAnIdleLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBareRaft()
		var mu sync.Mutex
		var heartbeats int
		var appends []time.Time
		b.transport.onRequest = func(request any) {
			mu.Lock()
			defer mu.Unlock()
			switch req := request.(*raft.AppendEntriesRequest); {
			case len(req.Entries) > 0:
			case req.PrevLogEntry == 0 && req.LeaderCommitIndex == 0:
				heartbeats++
			case req.PrevLogEntry == b.LastIndex() && req.LeaderCommitIndex == b.LastIndex():
				appends = append(appends, time.Now())
			}
		}
		b.start(t)
		b.lead(t)
		if err := b.AddVoter("b", "b", 0, 0).Error(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		mu.Lock()
		defer mu.Unlock()
		if heartbeats == 0 || len(appends) < 2 {
			t.Fatalf("%d heartbeats and %d other requests", heartbeats, len(appends))
		}
		for i, at := range appends[1:] {
			if gap := at.Sub(appends[i]); gap > 2*raft.DefaultConfig().CommitTimeout {
				t.Fatalf("%v between two requests", gap)
			}
		}
	})
}

// The watchdog detects a transfer that hangs by this error.
func TestRaftRejectsEntriesDuringATransfer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, network := newBareRaft(), make(chan struct{})
		b.transport.onRequest = func(request any) {
			if _, ok := request.(*raft.TimeoutNowRequest); ok {
				<-network
			}
		}
		b.start(t)
		b.lead(t)
		if err := b.AddVoter("b", "b", 0, 0).Error(); err != nil {
			t.Fatal(err)
		}
		b.LeadershipTransferToServer("b", "b")
		synctest.Wait()
		if err := b.Apply([]byte("entry"), 0).Error(); !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
			t.Errorf("Apply() = %v", err)
		}
		close(network)
		time.Sleep(time.Minute) // The library's goroutine for the transfer ends only by its timeout.
	})
}

// moduleField returns a field of what the go command knows about a library.
func moduleField(t *testing.T, module, field string) string {
	t.Helper()
	out, err := exec.Command("go", "list", "-m", "-f", "{{."+field+"}}", module).Output()
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(out))
}

// readSources returns the concatenated files below root whose names end with suffix.
func readSources(t *testing.T, root, suffix string) string {
	t.Helper()
	var all strings.Builder
	err := filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || !strings.HasSuffix(path, suffix) {
			return err
		}
		source, err := os.ReadFile(path)
		all.Write(source)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all.String()
}

func TestRaftStillLogsTheRoutineMessages(t *testing.T) {
	source := readSources(t, moduleField(t, "github.com/hashicorp/raft", "Dir"), ".go")
	for message := range routine {
		if !strings.Contains(source, strconv.Quote(message)) {
			t.Errorf("the library no longer logs %q", message)
		}
	}
}

func TestRaftInternalsAreListedForThisVersion(t *testing.T) {
	const page = "docs/dev/consensus.md"
	_, section, _ := strings.Cut(readSources(t, "../"+page, ".md"), "\n## Reliance on Raft's internals\n")
	section, _, _ = strings.Cut(section, "\n## ")
	modules := []string{"github.com/hashicorp/raft", "github.com/hashicorp/memberlist", "go.etcd.io/bbolt"}
	for _, module := range modules {
		release := strings.TrimPrefix(module, "github.com/") + " " + moduleField(t, module, "Version")
		if !strings.Contains(section, release) {
			t.Errorf("%s does not cover %s: check each row, then change the version", page, release)
		}
	}
	var tests string
	for _, dir := range []string{".", "../store", "../httpapi", "../cmd/lookupd"} {
		tests += readSources(t, dir, "_test.go")
	}
	for _, name := range regexp.MustCompile(`\bTest\w+`).FindAllString(section, -1) {
		if !strings.Contains(tests, "func "+name+"(") {
			t.Errorf("%s names %s, which does not exist", page, name)
		}
	}
}
