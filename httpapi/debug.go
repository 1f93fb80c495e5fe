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
	// mostDebugs is how many answers of /debug are under way at once.
	mostDebugs = 2
	// partBytes is how much of an answer is read from the state at once.
	partBytes = 256 << 10
)

// debug sends all of the registry, which may be gigabytes: part by part, each as the state is
// by then.
func (s *Server) debug(w http.ResponseWriter, r *http.Request, query url.Values) error {
	info, err := s.await(r, query)
	if err != nil {
		return err
	}
	d := dump{s: s, out: []byte("{"), shown: map[shownAs][]byte{}}
	var corrected *fallback.Dump
	if s.fallbacks.applies(info, query) {
		err := s.fallbacks.read(r, query, &info, func(v fallback.View) error { corrected = v.Dump(); return nil })
		if err != nil {
			return err
		}
	}
	for isFirst, done := true, false; !done; isFirst = false {
		err := s.walk(func(v *store.View) error {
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
			panic(http.ErrAbortHandler) // a part must not look like the whole
		}
		if isFirst {
			s.mark(w, info)
			w.Header()[headerType], w.Header()[headerNSQ] = typeJSON, nsqOne
		}
		if _, err := w.Write(d.out); err != nil {
			return nil // the client is gone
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

// dump is an answer to /debug that is being made.
type dump struct {
	s     *Server
	out   []byte             // not sent yet
	shown map[shownAs][]byte // JSON of producers
	key   string             // whose list has begun

	stage    int
	producer registry.ProducerID // the last in out
	offer    store.Offer         // likewise
}

type shownAs struct {
	producer   registry.ProducerID
	tombstoned bool
}

// Stages of a dump: nsqlookupd sorts its keys.
const (
	ofChannels = iota
	ofProducers
	ofTopics
	complete
)

// fill adds the next part. It returns true if that was the last.
func (d *dump) fill(v dumpSource) (done bool) {
	for ; d.stage != complete; d.stage++ {
		if d.stage == ofProducers {
			v.ProducersAfter("", d.producer, func(p registry.ProducerInfo, _ []registry.SessionState) bool {
				d.producer = p.ID()
				d.add("client::", shownAs{d.producer, false}, v)
				return len(d.out) < partBytes
			})
		} else {
			v.OffersAfter(d.offer, func(o store.Offer) bool {
				d.offer = o
				if d.stage == ofTopics && o.Channel == "" {
					d.add("topic:"+o.Topic+":", shownAs{o.Producer, o.Tombstoned}, v)
				} else if d.stage == ofChannels && o.Channel != "" {
					d.add("channel:"+o.Topic+":"+o.Channel, shownAs{o.Producer, o.Tombstoned}, v)
				}
				return len(d.out) < partBytes
			})
		}
		if len(d.out) >= partBytes {
			return false // there may be more of this stage
		}
		d.offer = store.Offer{}
	}
	if d.key != "" {
		d.out = append(d.out, ']')
	}
	d.out = append(d.out, '}')
	return true
}

// add adds a producer to the list of a key, which needs no escapes.
func (d *dump) add(key string, p shownAs, v dumpSource) {
	switch d.key {
	case key:
		d.out = append(d.out, ',')
	case "":
		d.out = append(append(append(d.out, '"'), key...), `":[`...)
	default:
		d.out = append(append(append(d.out, `],"`...), key...), `":[`...)
	}
	d.key = key
	shown := d.shown[p]
	if shown == nil {
		info, _, _ := v.Producer(p.producer)
		var err error
		if shown, err = json.Marshal(d.s.debugOf(info, p.tombstoned)); err != nil { // as in writeJSON
			panic(err)
		}
		d.shown[p] = shown
	}
	d.out = append(d.out, shown...)
}

// debugOf is a producer as /debug shows it. Pings are known only to the peers
// that the producer is connected to, and no peer knows when a tombstone was
// set, only at which log index: 0 stands for both.
func (s *Server) debugOf(p registry.ProducerInfo, tombstoned bool) map[string]any {
	shown := map[string]any{
		"broadcast_address": p.BroadcastAddress, "hostname": p.Hostname, "http_port": p.HTTPPort, "id": p.RemoteAddress,
		"last_update": 0, "tcp_port": p.TCPPort, "tombstoned": tombstoned, "tombstoned_at": 0, "version": p.Version,
	}
	if !tombstoned {
		shown["tombstoned_at"] = neverTombstoned
	}
	if at, ok := s.cfg.Sessions.LastPing(p.ID()); ok {
		shown["last_update"] = at.UnixNano()
	}
	return shown
}
