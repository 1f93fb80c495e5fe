package lab

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/v1"
)

// V1Proxy forwards connections to the TCP port of a lookup server. It counts the responses, which nsqd does not log.
type V1Proxy struct {
	Address string

	server  string
	rewrite func(response string) string

	mu     sync.Mutex
	counts map[string]int
}

// NewV1Proxy starts a proxy that stops with the test. If rewrite is not nil, clients get the responses it returns.
func NewV1Proxy(t testing.TB, server string, rewrite func(response string) string) *V1Proxy {
	t.Helper()
	listener, err := net.Listen("tcp", supervisor.Address(0))
	if err != nil {
		t.Fatal(err)
	}
	p := &V1Proxy{Address: listener.Addr().String(), server: server, rewrite: rewrite, counts: map[string]int{}}
	var wg sync.WaitGroup
	t.Cleanup(func() { _ = listener.Close(); wg.Wait() })
	wg.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			wg.Go(func() { p.forward(t.Context(), client, &wg) })
		}
	})
	return p
}

func (p *V1Proxy) forward(ctx context.Context, client net.Conn, wg *sync.WaitGroup) {
	defer client.Close()
	server, err := net.Dial("tcp", p.server)
	if err != nil {
		return
	}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	wg.Go(func() {
		_, _ = io.Copy(server, client)
		_ = server.Close()
	})
	for responses := v1.New(server, time.Hour); ; {
		response, err := responses.Answer()
		if err != nil {
			return
		}
		p.mu.Lock()
		p.counts[response]++
		p.mu.Unlock()
		if p.rewrite != nil {
			response = p.rewrite(response)
		}
		_, _ = client.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(response))), response...))
	}
}

// Count returns how often the server has sent a response.
func (p *V1Proxy) Count(response string) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.counts[response]
}
