package duty

import (
	"iter"

	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// directory adds what the registry knows to each search for an nsqd. It is safe for concurrent use.
type directory struct{ cluster Cluster }

// query returns the search for an nsqd. The registry has the IDENTIFY data of the last client to connect, which may be
// a clone, so the source address of a verified process takes precedence.
func (d *directory) query(nsqd registry.ProducerInfo) nsqapi.Query {
	q := nsqapi.Query{NSQD: nsqd}
	_ = d.cluster.View(func(v *store.View) error { // View fails only while the peer stops.
		for _, process := range v.Processes(nsqd.ID()) {
			if process.NSQD.Hostname == nsqd.Hostname && process.NSQD.HTTPPort == nsqd.HTTPPort {
				q.NSQD, q.StartTime = process.NSQD, process.StartTime
				break
			}
		}
		q.Sharing = nsqapi.NewFleet(neighbors(v, q.NSQD)).Sharing(q.NSQD)
		return nil
	})
	return q
}

// neighbors returns one other nsqd for each way in which an nsqd shares an HTTP address.
func neighbors(v *store.View, nsqd registry.ProducerInfo) (found []registry.ProducerInfo) {
	addFirst := func(others iter.Seq[registry.ProducerInfo]) {
		for other := range others {
			found = append(found, other)
			break
		}
	}
	addFirst(v.Announcing(nsqd.HTTPAddress(), nsqd.ID()))
	if source, err := nsqd.SourceHTTPAddress(); err == nil {
		addFirst(v.Announcing(source.String(), nsqd.ID()))
		addFirst(v.ConnectingFrom(source.String(), nsqd.ID()))
	}
	return found
}
