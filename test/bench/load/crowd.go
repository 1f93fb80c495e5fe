package load

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// nsqdPatience is how long nsqd waits for a connection or an answer.
const nsqdPatience = time.Second

// ownAddress returns the loopback address of client i. A client with the address of all
// others would have to share its ports with them.
func ownAddress(i int) *net.TCPAddr {
	const last = 250
	return &net.TCPAddr{IP: net.IPv4(127, byte(1+i/last/last), byte(1+i/last%last), byte(1+i%last))}
}

func (h *Herd) run(ctx context.Context) Result {
	ctx, cancel := context.WithTimeout(ctx, h.For)
	defer cancel()
	var missing sync.WaitGroup
	missing.Add(h.NSQDs * len(h.Addresses))
	began := time.Now()
	var took atomic.Int64 // until all were there
	go func() {
		missing.Wait()
		took.Store(int64(time.Since(began)))
	}()
	r := sum(each(h.NSQDs, func(i int, t *tally) {
		sessions := make([]*Session, len(h.Addresses))
		for j, address := range h.Addresses {
			sessions[j] = &Session{address: address, host: ProducerHost("herd", h.First+i), from: ownAddress(h.First + i), within: nsqdPatience}
			defer sessions[j].Close()
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(h.Within * time.Duration(i) / time.Duration(h.NSQDs)):
		}
		connected, arrived := make([]bool, len(sessions)), make([]bool, len(sessions))
		for ticker := time.NewTicker(h.Every); ; {
			for j, s := range sessions {
				began := time.Now()
				var err error
				if connected[j] {
					err = s.Ping()
				} else if err = s.reopen(ctx); err == nil {
					err = s.Register(Topic(i%h.Topics), Channel(0))
				}
				if errors.Is(err, ErrNotOK) { // nsqd does not care: lookupd goes on trying
					err = nil
				}
				if connected[j] = err == nil; connected[j] && !arrived[j] {
					arrived[j] = true
					missing.Done()
				}
				if ctx.Err() == nil {
					t.add(time.Since(began), err)
				}
			}
			select {
			case <-ctx.Done():
				return
			case <-ticker.C:
			}
		}
	}), 0)
	r.Took = time.Duration(took.Load())
	return r
}
