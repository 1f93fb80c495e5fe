// Package rate limits how often each of many addresses does something.
package rate

import (
	"net/netip"
	"time"

	"golang.org/x/time/rate"
)

// Addresses has a token bucket for each address. It is not safe for concurrent use.
type Addresses struct {
	perSecond, burst int
	of               map[netip.Addr]*rate.Limiter
}

// maxAddresses bounds the memory. Who has more addresses is not held up by a rate for each.
const maxAddresses = 4096

// ForAddresses returns full buckets.
func ForAddresses(perSecond, burst int) *Addresses {
	return &Addresses{perSecond: perSecond, burst: burst, of: make(map[netip.Addr]*rate.Limiter)}
}

// Try takes a token of address if there is one.
func (a *Addresses) Try(address netip.Addr, now time.Time) bool {
	if a.of[address] == nil {
		if len(a.of) >= maxAddresses {
			clear(a.of)
		}
		a.of[address] = rate.NewLimiter(rate.Limit(a.perSecond), a.burst)
	}
	return a.of[address].AllowN(now, 1)
}
