package fallback

import (
	"cmp"
	"slices"
	"strings"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// Dump is a copy of all registrations, with the queries of store.View that /debug needs. It has no sessions.
type Dump struct {
	offers []store.Offer
	nsqds  map[registry.ProducerID]registry.ProducerInfo
}

// Dump copies all registrations.
func (v View) Dump() *Dump {
	local, nsqds := v.Local.All(), byID(v.State.Producers())
	var offers []store.Offer
	tombstoned := map[store.Offer]bool{}
	v.State.OffersAfter(store.Offer{}, func(offer store.Offer) bool {
		if v.isDeleted(offer.Topic, offer.Channel) {
			return true
		}
		if offer.Tombstoned = offer.Tombstoned && !v.TombstonesExpired; offer.Tombstoned {
			tombstoned[store.Offer{Name: offer.Name, Producer: offer.Producer}] = true
		}
		channels, declared := local[offer.Producer].Topics[offer.Topic]
		declared = declared && (offer.Channel == "" || slices.Contains(channels, offer.Channel))
		if !declared && !local[offer.Producer].IsCompleteFor(offer.Topic) {
			offers = append(offers, offer)
		}
		return true
	})
	for id, nsqd := range local {
		if nsqds[id] = nsqd.Info; nsqd.Gone {
			delete(nsqds, id)
		}
		for topic, channels := range nsqd.Topics {
			for _, channel := range sortedSet(append(channels, "")) {
				offer := store.Offer{Name: store.Name{Topic: topic, Channel: channel}, Producer: id}
				offer.Tombstoned = tombstoned[offer]
				offers = append(offers, offer)
			}
		}
	}
	slices.SortFunc(offers, compareOffers)
	return &Dump{offers: offers, nsqds: nsqds}
}

func compareOffers(a, b store.Offer) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Channel, b.Channel), cmp.Compare(a.Producer, b.Producer))
}

// OffersAfter calls fn for each registration that follows last, until fn returns false.
func (d *Dump) OffersAfter(last store.Offer, fn func(store.Offer) bool) {
	i, found := slices.BinarySearchFunc(d.offers, last, compareOffers)
	if found {
		i++
	}
	slices.Values(d.offers[i:])(fn)
}

// ProducersAfter calls fn for each nsqd whose ID has the prefix and follows after, until fn returns false.
func (d *Dump) ProducersAfter(
	prefix string, after registry.ProducerID, fn func(registry.ProducerInfo, []registry.SessionState) bool,
) {
	for _, nsqd := range sortedValues(d.nsqds) {
		if nsqd.ID() > after && strings.HasPrefix(string(nsqd.ID()), prefix) && !fn(nsqd, nil) {
			return
		}
	}
}

// Producer returns one nsqd.
func (d *Dump) Producer(id registry.ProducerID) (registry.ProducerInfo, []registry.SessionState, bool) {
	nsqd, found := d.nsqds[id]
	return nsqd, nil, found
}
