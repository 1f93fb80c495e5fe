package load

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"time"

	"github.com/valyala/fasthttp"

	"github.com/lookupd/lookupd/internal/api"
)

func (f *Flood) run(ctx context.Context) Result {
	request := lookupRequest(f.Address, "topic="+f.Topic)
	return sum(each(f.Connections, func(i int, t *tally) {
		c := &flooder{job: f, from: ownAddress(i % f.Sources), request: request, in: bufio.NewReader(nil), tally: t}
		for ctx.Err() == nil {
			err := c.flood(ctx)
			if err != nil && ctx.Err() == nil && f.counts(time.Now()) {
				t.again(err)
			}
		}
	}), f.For)
}

// counts reports whether a time is within the sample.
func (f *Flood) counts(now time.Time) bool {
	elapsed := now.Sub(f.From)
	return elapsed >= 0 && elapsed < f.For
}

func lookupRequest(address, query string) []byte {
	return fmt.Appendf(nil, "GET /lookup?%s HTTP/1.1\r\nHost: %s\r\n\r\n", query, address)
}

// flooder is one client of a flood. It must cost less than the server that it saturates, so it sends prepared bytes,
// sets no deadlines, and reuses its buffers.
type flooder struct {
	job      *Flood
	from     net.Addr
	request  []byte
	in       *bufio.Reader
	response fasthttp.Response
	tally    *tally
}

// flood connects, and sends requests until the connection or ctx ends. It returns nil if a response has announced
// the end.
func (c *flooder) flood(ctx context.Context) error {
	dialer := net.Dialer{LocalAddr: c.from, KeepAlive: -1}
	conn, err := dialer.DialContext(ctx, "tcp", c.job.Address)
	if err != nil {
		return err
	}
	defer reset(conn)
	stop := context.AfterFunc(ctx, func() { reset(conn) })
	defer stop()
	c.in.Reset(conn)
	for {
		sent := time.Now()
		if _, err := conn.Write(c.request); err != nil {
			return err
		}
		if err := c.response.Read(c.in); err != nil {
			return err
		}
		if now := time.Now(); c.job.counts(now) {
			c.count(now.Sub(sent))
		}
		if c.response.ConnectionClose() {
			return nil
		}
	}
}

// count adds the latest response to the tally.
func (c *flooder) count(latency time.Duration) {
	status := c.response.StatusCode()
	if status == fasthttp.StatusOK {
		c.tally.add(latency, nil)
		return
	}
	code := c.response.Header.Peek(api.HeaderError)
	c.tally.again(&statusError{status: status, code: string(code), body: string(c.response.Body())})
}
