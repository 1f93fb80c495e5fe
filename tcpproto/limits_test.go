package tcpproto_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/tcpproto"
)

func TestTooSlow(t *testing.T) {
	for name, test := range map[string]struct {
		send    string
		answers int
		timeout time.Duration
	}{
		"T20 no magic":         {"", 0, 5 * time.Second},
		"T20 half the magic":   {"  V", 0, 5 * time.Second},
		"no IDENTIFY":          {"  V1", 0, 10 * time.Second},
		"only PING":            {"  V1PING\n", 1, 30 * time.Second},
		"T22 half a line":      {"  V1PIN", 0, 5 * time.Second},
		"T5 half the length":   {"  V1IDENTIFY\n\x00", 0, 10 * time.Second},
		"T5 half the body":     {"  V1IDENTIFY\n\x00\x00\x00\x64{", 0, 10 * time.Second},
		"T22 half a line late": {"  V1" + identifyWith(nsqd) + "REGISTER", 1, 5 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			memnet.Run(t, func(t *testing.T, network *memnet.Network) {
				server := openOn(t, network, tcpproto.Config{Open: (&sessions{}).Open})
				began := time.Now()
				c := dial(t, server)
				c.send(test.send)
				for range test.answers {
					if _, err := c.frame(); err != nil {
						t.Fatal(err)
					}
				}
				c.wantEnd()
				wantElapsed(t, began, test.timeout)
				if refused := server.Stats().Refused; refused["timeout"] != 1 {
					t.Errorf("got the refusals %v, want one timeout", refused)
				}
			})
		})
	}
}

func TestSilentAfterIdentifyStays(t *testing.T) {
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		c := identified(t, openOn(t, network, tcpproto.Config{Open: (&sessions{}).Open}))
		time.Sleep(time.Hour)
		if err := c.SetDeadline(time.Now().Add(testutil.Timeout)); err != nil {
			t.Fatal(err)
		}
		c.send("PING\n")
		c.want("OK")
	})
}

func TestUnreachableClientLosesItsSession(t *testing.T) {
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		d := deaf{make(chan struct{})}
		identified(t, openOn(t, network, tcpproto.Config{Open: d.Open}))
		network.Cut(network.Host("nsqd"))
		cut := time.Now()
		testutil.Receive(t, d.closed, "the session to close")
		wantElapsed(t, cut, 30*time.Second)
	})
}

func TestAnswersDoNotWaitForTheNextCommand(t *testing.T) {
	release := make(chan struct{})
	s := &sessions{change: func(words ...string) error {
		if words[1] == "slow/" {
			<-release
		}
		return nil
	}}
	c := identified(t, serve(t, s, nil))
	defer close(release)
	c.send("PING\nREGISTER t\nPIN")
	c.want("OK", "OK")
	c.send("G\nREGISTER slow\nPING\n")
	c.want("OK")
}

func TestConnectionLimits(t *testing.T) {
	for flag, cfg := range map[string]tcpproto.Config{
		"-max-connections":             {MaxConnections: 2},
		"-max-connections-per-address": {MaxConnectionsPerAddress: 2},
	} {
		t.Run(flag, func(t *testing.T) {
			var log lockedBuffer
			cfg.Open, cfg.Logger = (&sessions{}).Open, slog.New(slog.NewTextHandler(&log, nil))
			server := open(t, cfg)
			first, second := identified(t, server), identified(t, server)
			third := dial(t, server)
			if _, err := third.frame(); err == nil {
				t.Error("the third connection was served")
			}
			if !strings.Contains(log.String(), "("+flag+")") {
				t.Errorf("the log does not name the flag:\n%s", log.String())
			}
			second.send("PING\n")
			second.want("OK")
			if err := first.Close(); err != nil {
				t.Fatal(err)
			}
			eventually(t, "room", func() bool { return server.Stats().Connections == 1 })
			identified(t, server)
			if got := server.Stats().Refused["connections"]; got != 1 {
				t.Errorf("%d refused", got)
			}
		})
	}
}

func TestCommandRate(t *testing.T) {
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		const burst, perSecond = 50_000, 2000
		c := dial(t, openOn(t, network, tcpproto.Config{}))
		c.send("  V1" + strings.Repeat("PING\n", burst+perSecond))
		began := time.Now()
		c.want(slices.Repeat([]string{"OK"}, burst)...)
		wantElapsed(t, began, 0)
		c.want(slices.Repeat([]string{"OK"}, perSecond)...)
		if took := time.Since(began); took.Round(time.Millisecond) != time.Second {
			t.Errorf("%d commands beyond the burst took %v, want a second", perSecond, took)
		}
	})
}

func TestCloseKeepsSessions(t *testing.T) {
	entered, release := make(chan struct{}), make(chan struct{})
	s := &sessions{change: func(...string) error {
		close(entered)
		<-release
		return nil
	}}
	server := serve(t, s, nil)
	idle, busy := identified(t, server), identified(t, server)
	busy.send("REGISTER t\n")
	<-entered
	closed := make(chan error, 1)
	go func() { closed <- server.Close(context.Background()) }()
	idle.wantEnd()
	close(release)
	busy.want("OK")
	busy.wantEnd()
	if err := <-closed; err != nil {
		t.Error(err)
	}
	if err := server.Close(context.Background()); err != nil {
		t.Errorf("second close: %v", err)
	}
	if got := s.noted(); strings.Contains(got, "close") {
		t.Errorf("told %q", got)
	}
	if _, err := net.Dial("tcp", server.Addr().String()); err == nil {
		t.Error("still listening")
	}
}

func TestCloseIsBounded(t *testing.T) {
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		server := openOn(t, network, tcpproto.Config{Open: (&sessions{}).Open})
		c := identified(t, server)
		c.send("FOO\n") // the server lingers until we close
		synctest.Wait()
		began := time.Now()
		ctx, cancel := context.WithTimeout(context.Background(), 0)
		defer cancel()
		if err := server.Close(ctx); err != nil {
			t.Error(err)
		}
		wantElapsed(t, began, 0)
	})
}

func TestOpenRefusesAPortInUse(t *testing.T) {
	server := serve(t, &sessions{}, nil)
	second := tcpproto.New(tcpproto.Config{Address: server.Addr().String()})
	if err := second.Open(); !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("got %v", err)
	}
	if err := second.Close(context.Background()); err != nil {
		t.Errorf("close: %v", err)
	}
}

// lockedBuffer is written by connections and read by the test.
type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lockedBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lockedBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

func TestBadClientsInTheLog(t *testing.T) {
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		var out lockedBuffer
		log := slog.New(slog.NewTextHandler(&out, nil))
		server := openOn(t, network, tcpproto.Config{Logger: log})
		const clients, perSecond = 50, 10
		for range clients {
			c := dial(t, server)
			c.send("  V1PING\n\x1b[31m\t" + repeat(400) + "\n")
			c.want("OK")
			if _, err := c.frame(); err != nil {
				t.Fatal(err)
			}
			c.wantEnd()
		}
		if got := server.Stats().Refused["E_INVALID"]; got != clients {
			t.Errorf("%d counted", got)
		}
		lines := strings.Split(strings.TrimSpace(out.String()), "\n")
		if len(lines) != perSecond {
			t.Errorf("%d lines for %d bad clients", len(lines), clients)
		}
		for _, line := range lines {
			if len(line) > 500 || strings.Contains(line, "\x1b") || strings.Contains(line, "PING") {
				t.Errorf("bad line %q", line)
			}
		}
	})
}
