package tcpproto_test

import (
	"bytes"
	"net"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/tcp"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/tcpproto"
)

// TestBadInputs covers misbehaving clients that a table of requests and responses cannot describe.
func TestBadInputs(t *testing.T) {
	for name, test := range map[string]func(*testing.T){
		"T2 lengths without a body take no memory": hugeLengths,
		"T5 half bodies take no memory":            halfBodies,
		"T21 an endless line takes no memory":      endlessLine,
		"T22 a byte now and then inside a line":    drippingLine,
		"T31 answers that nobody reads":            unreadAnswers,
		"T32 RST inside a command":                 reset,
		"T32 half-close":                           halfClose,
	} {
		t.Run(name, test)
	}
}

func TestDefaultsThatBadInputsMeet(t *testing.T) {
	for name, test := range map[string]struct{ got, want any }{
		"T2 body of 64 KiB":            {tcpproto.MaxBody, 64 << 10},
		"T21 line of 512 bytes":        {tcpproto.MaxLine, 512},
		"T31 answers taken within 5 s": {tcpproto.DefaultLimits().Write, 5 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			if test.got != test.want {
				t.Errorf("%v, want %v", test.got, test.want)
			}
		})
	}
}

// perConnection is what a connection may allocate from its first byte to its
// last, on both ends; a body of 64 KiB does not fit into it.
const perConnection = 24 << 10

func hugeLengths(t *testing.T) {
	const clients = 100
	server := serve(t, &sessions{}, nil)
	before := allocated()
	for i := range clients {
		c := dial(t, server)
		c.send("  V1IDENTIFY\n" + []string{"\x7f\xff\xff\xff", "\x00\x01\x00\x01"}[i%2] + repeat(1000))
		if got, err := c.frame(); err != nil || !strings.HasPrefix(got, "E_BAD_BODY IDENTIFY invalid body size ") {
			t.Fatalf("got %q, %v", got, err)
		}
		c.wantEnd()
	}
	if each := (allocated() - before) / clients; each > perConnection {
		t.Errorf("%d bytes allocated for each", each)
	}
}

func halfBodies(t *testing.T) {
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		const clients = 100
		server := openOn(t, network, tcpproto.Config{})
		before := allocated()
		all := make([]*client, clients)
		for i := range all {
			all[i] = dial(t, server)
			all[i].send("  V1IDENTIFY\n\x00\x01\x00\x00" + repeat(40))
		}
		for _, c := range all {
			c.wantEnd()
		}
		if each := (allocated() - before) / clients; each > perConnection {
			t.Errorf("%d bytes allocated for each", each)
		}
		eventually(t, "counted", func() bool { return server.Stats().Refused["timeout"] == clients })
	})
}

func drippingLine(t *testing.T) {
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		c := identified(t, openOn(t, network, tcpproto.Config{Open: (&sessions{}).Open}))
		began := time.Now()
		for range 4 {
			c.send("P")
			time.Sleep(time.Second)
		}
		c.send("P")
		c.wantEnd()
		wantElapsed(t, began, 5*time.Second)
	})
}

func endlessLine(t *testing.T) {
	server := serve(t, &sessions{}, nil)
	c := dial(t, server)
	before := allocated()
	c.send("  V1")
	chunk := bytes.Repeat([]byte("x"), 64<<10)
	for range 1000 {
		if _, err := c.Write(chunk); err != nil {
			break // the server has closed
		}
	}
	eventually(t, "closed", func() bool { return server.Stats().Connections == 0 })
	if used := allocated() - before; used > 1<<20 {
		t.Errorf("%d bytes allocated", used)
	}
}

func allocated() uint64 {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.TotalAlloc
}

// deaf is a Session that forgets what it is told.
type deaf struct{ closed chan struct{} }

func (d deaf) Open(registry.ProducerInfo, bool) (tcpproto.Session, error) { return d, nil }
func (deaf) Register(string, string) error                                { return nil }
func (deaf) Unregister(string, string) error                              { return nil }
func (deaf) Ping()                                                        {}
func (deaf) Evict() bool                                                  { return false }
func (deaf) WatchSocket(func() tcp.State)                                 {}
func (d deaf) Close()                                                     { close(d.closed) }

// unreadAnswers sends up to 10 M commands, 50 MB, and reads nothing.
func unreadAnswers(t *testing.T) {
	const most = 16 << 20
	limits := func(l *tcpproto.Limits) {
		*l = tcpproto.Limits{Write: 200 * time.Millisecond, Commands: 10_000_000, CommandBurst: 10_000_000}
	}
	d := deaf{make(chan struct{})}
	c := identified(t, open(t, tcpproto.Config{Open: d.Open}, limits))
	pings := []byte(strings.Repeat("PING\n", 10_000))
	before := inUse()
	for range 1000 {
		if _, err := c.Write(pings); err != nil {
			break
		}
		if now := inUse(); now > before+most {
			t.Fatalf("the heap grew from %d to %d bytes", before, now)
		}
	}
	if _, err := c.Write(pings); err == nil {
		t.Error("10 M commands went through without a reader")
	}
	select {
	case <-d.closed:
	case <-time.After(10 * time.Second):
		t.Error("the session was not closed")
	}
}

// inUse is the size of the heap, what a collection would free included.
func inUse() uint64 {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

func halfClose(t *testing.T) {
	s := &sessions{}
	c := identified(t, serve(t, s, nil))
	c.send("REGISTER t\nPING\nUNREG")
	if err := c.CloseWrite(); err != nil {
		t.Fatal(err)
	}
	c.want("OK", "OK")
	c.wantEnd()
	eventually(t, "close", func() bool { return s.noted() == "open h:4150; register t/; ping; close" })
}

func reset(t *testing.T) {
	s := &sessions{}
	c := identified(t, serve(t, s, nil))
	c.send("REGIS")
	if err := c.Conn.(*net.TCPConn).SetLinger(0); err != nil {
		t.Fatal(err)
	}
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "close", func() bool { return s.noted() == "open h:4150; close" })
}
