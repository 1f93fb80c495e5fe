package fsm

import (
	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/registry"
)

// Deletions is the set of names that log entries ask to delete. It is computed without a state, so it includes names
// whose deletion is refused, and names that are created again later. The zero value is an empty set.
type Deletions map[registry.Name]bool

// Add adds the deletions of a log entry. It skips an entry that it cannot decode.
func (d *Deletions) Add(log *raft.Log) {
	if log.Type != raft.LogCommand {
		return
	}
	batch, err := DecodeBatch(log.Data)
	if err != nil {
		return
	}
	if *d == nil {
		*d = Deletions{}
	}
	for _, command := range batch.Commands {
		switch c := registry.Unwrap(command).(type) {
		case registry.DeleteTopic, registry.DeleteChannel, registry.DeletePendingChannel:
			name, _ := registry.Target(c)
			(*d)[name] = true
		case registry.Prune:
			(*d)[registry.Name{Topic: c.Topic, Channel: c.Channel}] = true
		}
	}
}
