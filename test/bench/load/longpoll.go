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
		client := consumer(ownAddress(p.First + i))
		client.Timeout = longPollTimeout
		defer client.CloseIdleConnections()
		time.Sleep(p.Ramp * time.Duration(i) / time.Duration(p.Consumers))
		first := "topic=" + Topic(i%p.Topics) + "&wait=" + longPollWait.String()
		for peer, query := i, first; ctx.Err() == nil; {
			sent := time.Now()
			index, err := lookup(client, p.Addresses[peer%len(p.Addresses)], query)
			if err == nil && index == "" {
				err = errors.New("the response to a long poll has no index")
			}
			t.add(time.Since(sent), err)
			query = first + "&index=" + index
			if err != nil {
				peer, query = peer+1, first
				time.Sleep(longPollBackoff)
			}
		}
	}), p.For)
}
