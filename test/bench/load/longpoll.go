package load

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"
)

// These are the settings of package discovery.
const (
	longPollWait    = 1250 * time.Millisecond
	longPollTimeout = 2500 * time.Millisecond
	longPollBackoff = 100 * time.Millisecond
)

func (p *LongPoll) run(ctx context.Context) Result {
	ctx, cancel := context.WithTimeout(ctx, p.For)
	defer cancel()
	return sum(each(p.Consumers, func(i int, t *tally) {
		client := &longPoller{from: ownAddress(p.First + i)}
		defer client.close()
		time.Sleep(p.Ramp * time.Duration(i) / time.Duration(p.Consumers))
		first := "topic=" + Topic((p.First+i)%p.Topics) + "&wait=" + longPollWait.String()
		for peer, query := i, first; ctx.Err() == nil; {
			sent := time.Now()
			index, err := client.lookup(p.Addresses[peer%len(p.Addresses)], query)
			if err == nil && index == "" {
				err = errors.New("the response to a long poll has no index")
			}
			t.add(time.Since(sent), err)
			query = first + "&index=" + index
			if err != nil {
				client.close()
				peer, query = peer+1, first
				time.Sleep(longPollBackoff)
			}
		}
	}), p.For)
}

// longPoller is the connection of one consumer. It does without http.Client, whose goroutines and timers would take CPU
// time from the peers on the same machine.
type longPoller struct {
	from net.Addr
	conn net.Conn
	in   *bufio.Reader
}

// lookup connects to address unless it is connected, and returns the index of the response to a query.
func (l *longPoller) lookup(address, query string) (index string, err error) {
	deadline := time.Now().Add(longPollTimeout)
	if l.conn == nil {
		dialer := net.Dialer{Deadline: deadline, LocalAddr: l.from}
		if l.conn, err = dialer.Dial("tcp", address); err != nil {
			return "", err
		}
		l.in = bufio.NewReader(l.conn)
	}
	if err := l.conn.SetDeadline(deadline); err != nil {
		return "", err
	}
	if _, err := fmt.Fprintf(l.conn, "GET /lookup?%s HTTP/1.1\r\nHost: %s\r\n\r\n", query, address); err != nil {
		return "", err
	}
	response, err := http.ReadResponse(l.in, nil)
	if err != nil {
		return "", err
	}
	if response.Close {
		defer l.close()
	}
	return response.Header.Get("X-Lookupd-Index"), discardLookup(response, query)
}

func (l *longPoller) close() {
	if l.conn != nil {
		_ = l.conn.Close()
		l.conn = nil
	}
}
