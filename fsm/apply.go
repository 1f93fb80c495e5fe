package fsm

import (
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// maxTransactionWork is the store.Change.Work after which a transaction takes no further entry. It is that of about
// 2,000 REGISTERs, and one other command can have more. Reads wait for the whole transaction, and bbolt splits pages
// only at the commit, so a page that takes n rows costs n^2. No row depends on which entries share a transaction.
const maxTransactionWork = 1 << 15

// Apply applies one entry; raft calls it only to recover a cluster by hand.
func (f *FSM) Apply(log *raft.Log) any {
	return f.ApplyBatch([]*raft.Log{log})[0]
}

// ApplyBatch applies entries and makes them visible. The response to a command is a
// BatchResult, that to a configuration is nil. Entries that the state has already are
// skipped; their response is Stale. After OnFatal has returned, all responses are its error.
func (f *FSM) ApplyBatch(logs []*raft.Log) []any {
	responses := make([]any, 0, len(logs))
	for len(responses) < len(logs) {
		if f.failed != nil {
			responses = append(responses, f.failed)
			continue
		}
		var done []any
		err := f.config.Retry(func() (err error) {
			done, err = f.applyFirst(logs[len(responses):])
			return err
		})
		if err != nil {
			f.failed = err
			f.config.OnFatal(err)
		}
		responses = append(responses, done...)
	}
	return responses
}

// applyFirst applies the first entries in one transaction and publishes what they did. It
// returns the responses to them, none after an error.
func (f *FSM) applyFirst(logs []*raft.Log) (responses []any, err error) {
	f.changes.Add(1)
	defer f.changes.Add(1)
	began := time.Now()
	var (
		commands     int
		incomparable bool
		index, term  uint64
		events       []registry.Event
		marked       []HashMark
	)
	err = f.state.Load().Update(func(c *store.Change) error {
		for _, log := range logs {
			if c.Work() >= maxTransactionWork {
				break
			}
			var b Batch
			if log.Type == raft.LogCommand {
				if b, err = DecodeBatch(log.Data); err != nil {
					return fmt.Errorf("log entry %d: %w", log.Index, err)
				}
			}
			commands += len(b.Commands)
			response := applyEntry(c, log, b)
			responses = append(responses, response)
			f.notifyChanges(log.Index, b, response)
			// A skipped entry is not where the state is.
			if at, _ := c.Applied(); at == log.Index && !f.incomparable {
				marked = append(marked, HashMark{Index: at, Hash: c.Hash()})
			}
		}
		index, term = c.Applied()
		events = c.Events()
		incomparable = f.incomparable && !isComparable(c.View)
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("apply log entries from %d: %w", logs[0].Index, err)
	}
	if f.config.Took != nil {
		f.config.Took(time.Since(began))
	}
	f.unsaved.Add(int64(commands))
	f.incomparable = incomparable
	f.addMarks(marked)
	// The feed before the index, so that who waited for it finds its changes there.
	if len(events) < store.MaxEvents {
		f.feed.publish(events)
	} else {
		f.feed.reset(index)
	}
	f.applied.publish(index, term)
	return responses, nil
}

// notifyChanges calls Config.OnChange, unless the entry at index repeats an earlier batch.
func (f *FSM) notifyChanges(index uint64, b Batch, response any) {
	applied, ok := response.(BatchResult)
	if !ok || applied.Index != index || f.config.OnChange == nil {
		return
	}
	for i, result := range applied.Results {
		if result == registry.ResultChanged {
			f.config.OnChange(index, b.Commands[i])
		}
	}
}

func applyEntry(c *store.Change, log *raft.Log, b Batch) any {
	if applied, _ := c.Applied(); log.Index <= applied {
		if log.Type != raft.LogCommand {
			return nil
		}
		return BatchResult{Index: log.Index, Stale: true}
	}
	c.Entry(log.Index, log.Term, b.Origin, b.At)
	if log.Type == raft.LogConfiguration {
		c.SetConfiguration()
		return nil
	}
	defer c.EndEntry()
	return applyBatch(c, log.Index, b)
}

// applyBatch applies b at index, unless its number says that it is a repetition or late.
func applyBatch(c *store.Change, index uint64, b Batch) BatchResult {
	if b.Origin != "" {
		epoch, number, results, at, found := c.Origin(b.Origin)
		switch {
		case !found:
		case epoch == b.Epoch && number == b.Number:
			return BatchResult{Index: at, Results: results}
		case epoch > b.Epoch, epoch == b.Epoch && number > b.Number:
			return BatchResult{Index: index, Stale: true}
		}
	}
	results := make([]registry.Result, 0, len(b.Commands))
	for _, command := range b.Commands {
		results = append(results, apply(c, b.Origin, command))
		c.EndCommand()
	}
	if b.Origin != "" {
		c.SetOrigin(b.Origin, b.Epoch, b.Number, results)
	}
	return BatchResult{Index: index, Results: results}
}
