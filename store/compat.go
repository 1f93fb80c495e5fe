package store

import (
	"math"

	"github.com/lookupd/lookupd/registry"
)

// unknownIndex stands for the log index of a drain mark that build a316488 stored as a single zero byte. A peer that
// replays the command from its log does know the index, so the states of peers differ until the mark is set again.
const unknownIndex = math.MaxUint64

// DrainsOfUnknownIndex returns the nsqds whose drain mark was stored without its log index.
func (v *View) DrainsOfUnknownIndex() (all []registry.ProducerID) {
	for key, row := range v.rows(peersTable, []byte{drainTag}) {
		if p := registry.ProducerID(key); v.decodeDrain(p, row).setAt == unknownIndex {
			all = append(all, p)
		}
	}
	return all
}
