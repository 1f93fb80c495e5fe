package supervisor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/lookupd/lookupd/internal/v1"
)

const (
	loadAnswer      = 5 * time.Second // limit for one answer
	loadRetry       = 250 * time.Millisecond
	loadVersion     = "1.3.0-load"
	producersATopic = 4
)

// errEnded: a peer ended a session, or sent what nobody asked for.
var errEnded = errors.New("the session has ended")

// Load is simulated producers: each declares a topic and some channels over the
// V1 protocol, at every peer, as an nsqd does. It has no messages.
type Load struct {
	producers int
	ping      time.Duration
	cancel    context.CancelFunc
	wait      sync.WaitGroup

	mu       sync.Mutex
	declared map[string]int // This counts the complete sessions of each producer that has any.
	last     error
}

// LoadTopics returns the number of topics that n producers declare; they are
// called as LoadTopic says.
func LoadTopics(n int) int { return (n + producersATopic - 1) / producersATopic }

// LoadTopic returns the name of topic i, from 0.
func LoadTopic(i int) string { return fmt.Sprintf("load-%d", i+1) }

// StartLoad starts n producers, which keep a session with each of the V1 addresses and send PING at an interval.
func StartLoad(lookupds []string, n int, ping time.Duration) (*Load, error) {
	ctx, cancel := context.WithCancel(context.Background())
	l := &Load{producers: n, ping: ping, cancel: cancel, declared: map[string]int{}}
	for i := range n {
		p := simulated{
			name: fmt.Sprintf("load-%d", i+1), lookupds: lookupds,
			topic: LoadTopic(i / producersATopic), channels: []string{"archive", "mail", "metrics"}[:1+i%3],
		}
		if err := p.listen(ctx, &l.wait); err != nil {
			return nil, errors.Join(fmt.Errorf("producer %d of %d: %w", i+1, n, err), l.Close())
		}
		for _, address := range lookupds {
			l.wait.Go(func() { l.run(ctx, p, address) })
		}
	}
	return l, nil
}

// Close ends all sessions. It may be called again.
func (l *Load) Close() error {
	l.cancel()
	l.wait.Wait()
	return nil
}

// Declared returns the number of producers that have declared all of theirs at a
// peer, and are connected to it.
func (l *Load) Declared() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.declared)
}

// WaitDeclared waits until all producers have declared all of theirs.
func (l *Load) WaitDeclared(ctx context.Context) error {
	return Poll(ctx, func(context.Context) error {
		l.mu.Lock()
		defer l.mu.Unlock()
		if len(l.declared) < l.producers {
			return fmt.Errorf("%d of %d producers have declared theirs: %w", len(l.declared), l.producers, l.last)
		}
		return nil
	})
}

// run keeps a session of p open at one peer.
func (l *Load) run(ctx context.Context, p simulated, address string) {
	for ctx.Err() == nil {
		err := l.session(ctx, p, address)
		l.mu.Lock()
		l.last = err
		l.mu.Unlock()
		select {
		case <-ctx.Done():
		case <-time.After(loadRetry):
		}
	}
}

// session lasts until the peer, or ctx, ends.
func (l *Load) session(ctx context.Context, p simulated, address string) error {
	c, err := v1.Dial(ctx, address, loadAnswer)
	if err != nil {
		return err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	if err := declare(c, p); err != nil {
		return fmt.Errorf("%s: %w", address, err)
	}
	l.count(p.name, 1)
	defer l.count(p.name, -1)
	for {
		if err := idle(c, l.ping); err != nil {
			return fmt.Errorf("%s: %w", address, err)
		}
		if err := wantOK(c, "PING"); err != nil {
			return fmt.Errorf("%s: %w", address, err)
		}
	}
}

func (l *Load) count(name string, change int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.declared[name] += change; l.declared[name] == 0 {
		delete(l.declared, name)
	}
}

func declare(c *v1.Conn, p simulated) error {
	if err := c.IdentifyAsNSQD(Loopback, p.name, loadVersion, p.ports.TCP, p.ports.HTTP); err != nil {
		return err
	}
	if err := wantOK(c, "REGISTER "+p.topic); err != nil {
		return err
	}
	for _, channel := range p.channels {
		if err := wantOK(c, "REGISTER "+p.topic+" "+channel); err != nil {
			return err
		}
	}
	return nil
}

func wantOK(c *v1.Conn, command string) error {
	answer, err := c.Call(command + "\n")
	if err == nil && answer != "OK" && answer != "ACCEPTED" {
		err = fmt.Errorf("%s: %.100s", command, answer)
	}
	return err
}

// idle waits for so long; it notices at once when the peer goes away.
func idle(c *v1.Conn, d time.Duration) error {
	if err := c.SetReadDeadline(time.Now().Add(d)); err != nil {
		return err
	}
	_, err := c.In.Peek(1)
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return nil
	case err != nil:
		return fmt.Errorf("%w: %w", errEnded, err)
	}
	return errEnded
}
