package front

import (
	"container/list"
	"io"
	"sync"
)

// Responses in flight may hold maxInFlightBytes, or minInFlightBodies bodies of any size.
const (
	maxInFlightBytes  = 128 << 20
	minInFlightBodies = 8
)

// inFlight bounds the memory of the responses that are being sent. A client that does not read keeps its body in
// memory after the cache has replaced it. Making other clients wait for it would let it block them, so inFlight closes
// its connection instead. The zero value is ready for concurrent use.
type inFlight struct {
	mu     sync.Mutex
	byData map[*byte]*list.Element
	bodies list.List // bodies holds *sending values. The one that was least recently added to is at the front.
	size   int
}

// sending is a body, which counts once however many connections it is sent to.
type sending struct {
	data  []byte
	conns map[io.Closer]struct{}
}

// Add notes that a body, which must not be empty, is being sent to a connection until done is called. If that exceeds
// the limit, it closes the connections of the oldest bodies.
func (f *inFlight) Add(body []byte, conn io.Closer) (done func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	entry := f.byData[&body[0]]
	if entry == nil {
		if f.byData == nil {
			f.byData = map[*byte]*list.Element{}
		}
		entry = f.bodies.PushBack(&sending{data: body, conns: map[io.Closer]struct{}{}})
		f.byData[&body[0]] = entry
		f.size += len(body)
	}
	f.bodies.MoveToBack(entry)
	s := entry.Value.(*sending)
	s.conns[conn] = struct{}{}

	for f.size > maxInFlightBytes && f.bodies.Len() > minInFlightBodies {
		oldest := f.bodies.Front()
		for slow := range oldest.Value.(*sending).conns {
			_ = slow.Close()
		}
		f.removeLocked(oldest)
	}
	return func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(s.conns, conn)
		if len(s.conns) == 0 && f.byData[&body[0]] == entry {
			f.removeLocked(entry)
		}
	}
}

func (f *inFlight) removeLocked(entry *list.Element) {
	s := f.bodies.Remove(entry).(*sending)
	delete(f.byData, &s.data[0])
	f.size -= len(s.data)
}
