package lab

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"time"
)

const churnInterval = 200 * time.Millisecond

// Churn keeps creating and deleting topics and channels at the base URLs of nsqds or lookup servers, with up to five
// requests a second to each. The names of its topics start with "churn". It tolerates failed requests, because tests
// inject faults, but stop returns an error if a URL has not accepted a single one.
func Churn(ctx context.Context, urls ...string) (stop func() error) {
	ctx, cancel := context.WithCancel(ctx)
	steps := []string{"/topic/create", "/channel/create", "/channel/delete", "/topic/delete"}
	accepted := make([]bool, len(urls))
	var wg sync.WaitGroup
	for i, base := range urls {
		wg.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				target := fmt.Sprintf("%s%s?topic=churn%d-%d&channel=c", base, steps[n%len(steps)], i, n/len(steps))
				if _, err := Request(ctx, http.MethodPost, target, ""); err == nil {
					accepted[i] = true
				}
				time.Sleep(churnInterval)
			}
		})
	}
	return func() error {
		cancel()
		wg.Wait()
		for i, base := range urls {
			if !accepted[i] {
				return fmt.Errorf("churn: %s has accepted no request", base)
			}
		}
		return nil
	}
}
