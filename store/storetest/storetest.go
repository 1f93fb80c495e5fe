// Package storetest reads the whole registry, for the tests of several packages and modules.
package storetest

import (
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// Registration is an nsqd's offer of a topic, or of a channel if Channel is not "", and the peers that hold it.
type Registration struct {
	Topic, Channel string
	Producer       registry.ProducerInfo
	Holders        []registry.NodeID // Holders is sorted.
	Tombstoned     bool
	TombstoneSetAt uint64 // TombstoneSetAt is a log index, or 0 without a tombstone.
}

// Registrations returns all registrations in the order of View.OffersAfter.
func Registrations(v *store.View) []Registration {
	all, peers := []Registration{}, v.SessionPeers()
	v.OffersAfter(store.Offer{}, func(offer store.Offer) bool {
		r := Registration{Topic: offer.Topic, Channel: offer.Channel, Tombstoned: offer.Tombstoned}
		r.Producer, _, _ = v.Producer(offer.Producer)
		if offer.Tombstoned {
			r.TombstoneSetAt = v.TombstonedAt(offer.Topic, offer.Producer)
		}
		for _, peer := range peers {
			if v.Holds(peer, offer.Producer, offer.Topic, offer.Channel) {
				r.Holders = append(r.Holders, peer)
			}
		}
		all = append(all, r)
		return true
	})
	return all
}
