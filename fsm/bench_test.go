package fsm_test

import (
	"fmt"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/registry"
)

// benchLog writes log entries as the peers of a cluster in the newest format do.
type benchLog struct{ *machine }

func newBenchLog(t testing.TB) benchLog {
	m := newMachine(t)
	m.apply(fsm.Batch{Commands: []registry.Command{registry.RaiseFormat{Format: fsm.NewestFormat}}})
	return benchLog{m}
}

func (l benchLog) next(origin registry.NodeID, commands ...registry.Command) *raft.Log {
	l.index++
	b := batch(origin, l.index, commands...)
	b.Format, b.At = fsm.NewestFormat, 1
	return entryOf(l.t, l.index, b)
}

func (l benchLog) register(node registry.NodeID, seq uint64, host, topic, channel string) registry.Command {
	return registry.UnlessDeleted{Command: register(node, seq, host, topic, channel), After: l.index}
}

// BenchmarkApply decodes and applies the REGISTERs of 256 nsqds that each add channels to topics of their own. A
// transaction has three entries of the given size. The time is per command.
func BenchmarkApply(b *testing.B) {
	for _, perEntry := range []int{1, 16, 64} {
		b.Run(fmt.Sprint(perEntry), func(b *testing.B) {
			const producers, channels = 256, 50
			l := newBenchLog(b)
			for p := range producers {
				l.Apply(l.next(nodeA, open(nodeA, 1, fmt.Sprint("p", p))))
			}
			var groups [][]*raft.Log
			for done := 0; done < b.N; {
				var logs []*raft.Log
				for range 3 {
					var commands []registry.Command
					for range perEntry {
						p, n := done%producers, done/producers
						topic, channel := fmt.Sprint("topic-", p, "-", n/channels), fmt.Sprint("channel-", n%channels)
						commands = append(commands, l.register(nodeA, 1, fmt.Sprint("p", p), topic, channel))
						done++
					}
					logs = append(logs, l.next(nodeA, commands...))
				}
				groups = append(groups, logs)
			}
			b.ReportAllocs()
			b.ResetTimer()
			for _, logs := range groups {
				l.ApplyBatch(logs)
			}
			b.StopTimer()
		})
	}
}

// BenchmarkRestartNSQD applies the restart of one of 200 nsqds that have the same 100 topics, each with a channel.
// Three peers close its sessions in one transaction, and register it again in another.
func BenchmarkRestartNSQD(b *testing.B) {
	const nsqds, topics = 200, 100
	l, nodes := newBenchLog(b), []registry.NodeID{nodeA, nodeB, "c/3"}
	start := func(host string) (logs []*raft.Log) {
		for _, node := range nodes {
			commands := []registry.Command{open(node, 1, host)}
			for topic := range topics {
				commands = append(commands, l.register(node, 1, host, fmt.Sprint("topic-", topic), "channel"))
			}
			logs = append(logs, l.next(node, commands...))
		}
		return logs
	}
	for n := range nsqds {
		l.ApplyBatch(start(fmt.Sprint("nsqd-", n)))
	}
	b.ReportAllocs()
	for n := 0; b.Loop(); n++ {
		b.StopTimer()
		host := fmt.Sprint("nsqd-", n%nsqds)
		var stops []*raft.Log
		for _, node := range nodes {
			stops = append(stops, l.next(node, registry.CloseSession{Session: sid(node, 1), Producer: info(host).ID()}))
		}
		starts := start(host)
		b.StartTimer()
		l.ApplyBatch(stops)
		l.ApplyBatch(starts)
	}
}
