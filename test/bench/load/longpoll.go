package load

import (
	"context"
	"errors"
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
		client := &lookupConn{from: ownAddress(p.First + i), timeout: longPollTimeout}
		defer client.close()
		time.Sleep(p.Ramp * time.Duration(i) / time.Duration(p.Consumers))
		first := "topic=" + Topic((p.First+i)%p.Topics) + "&wait=" + longPollWait.String()
		for peer, query := i, first; ctx.Err() == nil; {
			sent := time.Now()
			client.address = p.Addresses[peer%len(p.Addresses)]
			header, err := client.lookup(query)
			index := header.Get("X-Lookupd-Index")
			if err == nil && index == "" {
				err = errors.New("the response to a long poll has no index")
			}
			t.add(time.Since(sent), err)
			query = first + "&index=" + index
			if err != nil {
				t.again(err)
				client.close()
				peer, query = peer+1, first
				time.Sleep(longPollBackoff)
			}
		}
	}), p.For)
}
