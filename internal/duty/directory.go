package duty

import (
	"time"

	"github.com/lookupd/lookupd/internal/memo"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// fleetMaxAge lets the nsqds that start together share one scan of the registry.
const fleetMaxAge = 100 * time.Millisecond

// directory adds what the registry knows to each search for an nsqd. It is safe for concurrent use.
type directory struct {
	cluster Cluster
	fleet   memo.Value[nsqapi.Fleet]
}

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
		return nil
	})
	fleet, _ := d.fleet.Get(time.Now, fleetMaxAge, func() (fleet nsqapi.Fleet, err error) {
		err = d.cluster.View(func(v *store.View) error {
			fleet = nsqapi.NewFleet(v.ActiveProducerInfos())
			return nil
		})
		return fleet, err
	})
	q.Sharing = fleet.Sharing(q.NSQD)
	return q
}
