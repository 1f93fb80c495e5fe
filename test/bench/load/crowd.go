package load

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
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

func (p *Poll) run(ctx context.Context) Result {
	ctx, cancel := context.WithTimeout(ctx, p.For)
	defer cancel()
	return sum(each(p.Consumers, func(i int, t *tally) {
		client := consumer(ownAddress(p.First + i))
		defer client.CloseIdleConnections()
		wait := rand.N(p.Every)
		for turn := i; ; turn++ {
			select {
			case <-ctx.Done():
				return
			case <-time.After(wait):
			}
			wait = p.Every
			began := time.Now()
			err := p.ask(client, i, turn, t)
			t.add(time.Since(began), err)
		}
	}), p.For)
}

// ask does one poll of consumer i: like go-nsq, it tries up to three addresses.
func (p *Poll) ask(client *http.Client, i, turn int, t *tally) (err error) {
	const attempts = 3
	for n := range attempts {
		began := time.Now()
		if err = lookup(client, p.Addresses[(turn+n)%len(p.Addresses)], Topic(i%p.Topics)); err == nil {
			return nil
		}
		err = fmt.Errorf("%w, after %v", err, time.Since(began).Round(time.Millisecond))
		t.again(err)
	}
	return err
}

// consumer returns a client with go-nsq's settings.
func consumer(from net.Addr) *http.Client {
	const patience = time.Minute
	return &http.Client{Timeout: patience, Transport: &http.Transport{
		DialContext:           (&net.Dialer{Timeout: patience, KeepAlive: 30 * time.Second, LocalAddr: from}).DialContext,
		ResponseHeaderTimeout: patience, MaxIdleConns: 100, IdleConnTimeout: 90 * time.Second, TLSHandshakeTimeout: 10 * time.Second,
	}}
}

// bodyBuffers has larger buffers than io.Discard, which would take 40 system calls for a response of 300 KB.
var bodyBuffers = sync.Pool{New: func() any { return new([64 << 10]byte) }}

func lookup(client *http.Client, address, topic string) error {
	response, err := client.Get("http://" + address + "/lookup?topic=" + topic)
	if err != nil {
		return err
	}
	return discardLookup(response, topic)
}

// discardLookup reads and closes the body of a response. It returns an error unless that is a complete 200.
func discardLookup(response *http.Response, query string) error {
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		body, _ := io.ReadAll(response.Body)
		return fmt.Errorf("lookup of %s: status %d: %.100s", query, response.StatusCode, body)
	}
	buffer := bodyBuffers.Get().(*[64 << 10]byte)
	defer bodyBuffers.Put(buffer)
	// The wrapper hides the ReadFrom method of io.Discard, which would ignore the buffer.
	_, err := io.CopyBuffer(struct{ io.Writer }{io.Discard}, response.Body, buffer[:])
	return err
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
