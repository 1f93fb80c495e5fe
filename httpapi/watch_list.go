package httpapi

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/store"
)

// watchedList is the result of one read for a watch. The zero value means that there has been none.
type watchedList struct {
	nsqds        []api.WatchedNSQD // nsqds is sorted by address, has each address once, and must not be modified.
	unknownTopic bool
	index        uint64
	mode         readMode
	networks     *networks
}

func (l watchedList) isStale() bool { return l.mode != modeCurrent }

// isValidIn reports whether reading the list of a topic from the state again would give the same nsqds.
func (l watchedList) isValidIn(state *store.View, topic string) bool {
	if l.nsqds == nil || l.mode.isCorrected() {
		return false
	}
	if topic == "" {
		index, _ := state.Applied()
		return index == l.index
	}
	return !state.LookupChangedAfter(topic, l.index)
}

// readWatchedList returns the nsqds that /lookup or /v1/nsqds would return, and sets info.Index. It reuses the previous
// result if that is still valid.
func (rd *reader) readWatchedList(key watchKey, info *readInfo, previous watchedList) (list watchedList, err error) {
	err = rd.readState(watchPolicy(), key.topic, info, func(v discoveryView, state *store.View) error {
		network := rd.networks.named(state, key.network)
		list = watchedList{index: info.Index, mode: info.mode, networks: network.table}
		switch {
		case !info.mode.isCorrected() && previous.isValidIn(state, key.topic):
			list.nsqds, list.unknownTopic = previous.nsqds, previous.unknownTopic
		case key.topic == "":
			list.nsqds = sortByAddress(nsqdsForPublishers(v, network))
		default:
			nsqds, exists := nsqdsForConsumers(v, key.topic, network, len(previous.nsqds))
			list.nsqds, list.unknownTopic = sortByAddress(nsqds), !exists
		}
		return nil
	})
	return list, err
}

func nsqdsForPublishers(v discoveryView, network clientNetwork) []api.WatchedNSQD {
	all := v.NSQDs()
	nsqds := make([]api.WatchedNSQD, len(all))
	for i, n := range all {
		seen := network.addresses.Seen(n.ProducerInfo)
		nsqds[i] = api.WatchedNSQD{
			Address: string(seen.ID()), HTTPPort: seen.HTTPPort, Zone: seen.TopologyZone, Draining: n.Draining,
		}
	}
	return nsqds
}

// nsqdsForConsumers returns the nsqds of a topic. Their expected number saves allocations.
func nsqdsForConsumers(
	v discoveryView, topic string, network clientNetwork, expected int,
) (nsqds []api.WatchedNSQD, exists bool) {
	state, isStored := v.(*store.View)
	if !isStored {
		found, exists := v.Topic(topic)
		nsqds = make([]api.WatchedNSQD, len(found.Producers))
		for i, p := range found.Producers {
			nsqds[i].Address = string(network.addresses.Seen(p).ID())
		}
		return nsqds, exists
	}
	// Like encodeTopic, this decodes each nsqd only once for all topics and reads.
	rows := state.AppendListed(make([][]byte, 0, expected+expected/8), topic)
	network.table.tcpAddresses.Replace(rows, network.name, func(row []byte) []byte {
		info, ok := state.DecodeInfo(row)
		if !ok {
			return nil // The View fails the read.
		}
		return []byte(network.addresses.Seen(info).ID())
	})
	nsqds = make([]api.WatchedNSQD, len(rows))
	for i, address := range rows {
		nsqds[i].Address = string(address)
	}
	return nsqds, state.ShowsTopic(topic)
}

// sortByAddress sorts nsqds in place. A network can give several of them one address, which then appears once, and is
// draining only if all of them are.
func sortByAddress(nsqds []api.WatchedNSQD) []api.WatchedNSQD {
	slices.SortStableFunc(nsqds, func(a, b api.WatchedNSQD) int { return strings.Compare(a.Address, b.Address) })
	unique := nsqds[:0]
	for _, n := range nsqds {
		last := len(unique) - 1
		if last < 0 || unique[last].Address != n.Address {
			unique = append(unique, n)
		} else if unique[last].Draining {
			unique[last] = n
		}
	}
	return unique
}

// diffNSQDs returns the change that turns one sorted list into another.
func diffNSQDs(before, after []api.WatchedNSQD) (change api.WatchChange) {
	for _, n := range after {
		for len(before) > 0 && before[0].Address < n.Address {
			change.Removed = append(change.Removed, before[0].Address)
			before = before[1:]
		}
		var old api.WatchedNSQD
		if len(before) > 0 && before[0].Address == n.Address {
			old, before = before[0], before[1:]
		}
		if n != old {
			change.Updated = append(change.Updated, n)
		}
	}
	for _, n := range before {
		change.Removed = append(change.Removed, n.Address)
	}
	return change
}

// encodeEvent returns a server-sent event with JSON data.
func encodeEvent(name string, data any) []byte {
	return fmt.Appendf(nil, "event: %s\ndata: %s\n\n", name, mustMarshal(data))
}
