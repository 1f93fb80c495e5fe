package httpapi

import (
	"encoding/json"
	"net/http"
	"net/url"

	"github.com/lookupd/lookupd/internal/fallback"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

const (
	// neverTombstoned is Go's zero time in Unix nanoseconds, as nsqlookupd shows it.
	neverTombstoned = -6795364578871345152
	// maxDebugRequests limits concurrent /debug requests.
	maxDebugRequests = 2
	// chunkBytes is how much of the response is built in one read transaction.
	chunkBytes = 256 << 10
)

// debug streams the whole registry, which can be gigabytes. Each chunk is read in its own transaction, so the response
// is not a consistent snapshot.
func (q *queries) debug(w http.ResponseWriter, r *request, query url.Values) error {
	info, err := q.await(r, query)
	if err != nil {
		return err
	}
	d := dump{sessions: q.sessions, out: []byte("{"), encoded: map[producerKey][]byte{}}
	var corrected *fallback.Dump
	if info.mode.isCorrected() {
		policy := r.route.policy
		err := q.readFallback(policy, "", &info, func(v fallback.View) error { corrected = v.Dump(); return nil })
		if err != nil {
			return err
		}
	}
	for isFirst, done := true, false; !done; isFirst = false {
		err := q.scan(func(v *store.View) error {
			if corrected != nil {
				done = d.fill(corrected)
				return nil
			}
			if isFirst {
				info.Index, _ = v.Applied()
			}
			done = d.fill(v)
			return nil
		})
		if err != nil && isFirst {
			return err
		}
		if err != nil {
			panic(http.ErrAbortHandler) // Abort, so that the client notices the truncation.
		}
		if isFirst {
			q.setReadHeaders(w, info.ReadInfo)
			w.Header()[headerType], w.Header()[headerNSQ] = typeJSON, nsqOne
		}
		if _, err := w.Write(d.out); err != nil {
			return nil // A write fails only if the client has disconnected.
		}
		d.out = d.out[:0]
	}
	return nil
}

// dumpSource is implemented by store.View and fallback.Dump.
type dumpSource interface {
	OffersAfter(last store.Offer, fn func(store.Offer) bool)
	ProducersAfter(string, registry.ProducerID, func(registry.ProducerInfo, []registry.SessionState) bool)
	Producer(registry.ProducerID) (registry.ProducerInfo, []registry.SessionState, bool)
}

// dump builds a /debug response incrementally.
type dump struct {
	sessions sessions
	out      []byte                 // out holds the bytes that have not been sent yet.
	encoded  map[producerKey][]byte // This caches the JSON of each producer.
	key      string                 // key is the JSON key whose array is still open.

	stage    int
	producer registry.ProducerID // The next chunk resumes after this producer or offer.
	offer    store.Offer
}

type producerKey struct {
	producer   registry.ProducerID
	tombstoned bool
}

// The stages follow the order of nsqlookupd's sorted keys: channel, client, topic.
const (
	stageChannels = iota
	stageProducers
	stageTopics
	complete
)

// fill appends the next chunk, and reports whether it was the last.
func (d *dump) fill(v dumpSource) (done bool) {
	for ; d.stage != complete; d.stage++ {
		if d.stage == stageProducers {
			v.ProducersAfter("", d.producer, func(p registry.ProducerInfo, _ []registry.SessionState) bool {
				d.producer = p.ID()
				d.add("client::", producerKey{d.producer, false}, v)
				return len(d.out) < chunkBytes
			})
		} else {
			v.OffersAfter(d.offer, func(o store.Offer) bool {
				d.offer = o
				if d.stage == stageTopics && o.Channel == "" {
					d.add("topic:"+o.Topic+":", producerKey{o.Producer, o.Tombstoned}, v)
				} else if d.stage == stageChannels && o.Channel != "" {
					d.add("channel:"+o.Topic+":"+o.Channel, producerKey{o.Producer, o.Tombstoned}, v)
				}
				return len(d.out) < chunkBytes
			})
		}
		if len(d.out) >= chunkBytes {
			return false // The next chunk continues this stage.
		}
		d.offer = store.Offer{}
	}
	if d.key != "" {
		d.out = append(d.out, ']')
	}
	d.out = append(d.out, '}')
	return true
}

// add appends a producer to the array under key. Valid names need no JSON escaping.
func (d *dump) add(key string, p producerKey, v dumpSource) {
	switch d.key {
	case key:
		d.out = append(d.out, ',')
	case "":
		d.out = append(append(append(d.out, '"'), key...), `":[`...)
	default:
		d.out = append(append(append(d.out, `],"`...), key...), `":[`...)
	}
	d.key = key
	encoded := d.encoded[p]
	if encoded == nil {
		info, _, _ := v.Producer(p.producer)
		var err error
		// Only a programming error can cause this.
		if encoded, err = json.Marshal(d.debugOf(info, p.tombstoned)); err != nil {
			panic(err)
		}
		d.encoded[p] = encoded
	}
	d.out = append(d.out, encoded...)
}

// debugOf returns a producer in the format of /debug. The time of its last ping is 0 unless it is connected to this
// peer. The time of a tombstone is always 0, because the registry stores only its log index.
func (d *dump) debugOf(p registry.ProducerInfo, tombstoned bool) map[string]any {
	encoded := map[string]any{
		"broadcast_address": p.BroadcastAddress, "hostname": p.Hostname, "http_port": p.HTTPPort, "id": p.RemoteAddress,
		"last_update": 0, "tcp_port": p.TCPPort, "tombstoned": tombstoned, "tombstoned_at": 0, "version": p.Version,
	}
	if !tombstoned {
		encoded["tombstoned_at"] = neverTombstoned
	}
	if at, ok := d.sessions.LastPing(p.ID()); ok {
		encoded["last_update"] = at.UnixNano()
	}
	return encoded
}
