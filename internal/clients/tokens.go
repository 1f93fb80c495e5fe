package clients

import (
	"cmp"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/lookupd/lookupd/internal/api"
)

// tokenUse is the latest request with a token.
type tokenUse struct {
	name   api.TokenName
	last   time.Duration
	remote string // remote is the client's address and port. It is empty within the record of a client.
}

// tokenUses has one entry for each token, the newest token first. Only a few are valid, so it needs no index.
type tokenUses []tokenUse

// with returns the list after a request. It allocates only for a new token, and then drops the expired entries.
func (uses tokenUses) with(use tokenUse, keep time.Duration) tokenUses {
	if use.name == (api.TokenName{}) {
		return uses
	}
	isSame := func(old tokenUse) bool { return old.name.Fingerprint == use.name.Fingerprint }
	if i := slices.IndexFunc(uses, isSame); i >= 0 {
		uses[i] = use
		return uses
	}
	uses = slices.DeleteFunc(uses, func(old tokenUse) bool { return use.last-old.last > keep })
	return slices.Insert(uses, 0, use)
}

// RecordToken notes that a valid token has come from an address and port. Unlike the records of clients, this covers
// every route and every program, and no flood of requests evicts it.
func (r *Recorder) RecordToken(name api.TokenName, remote string) {
	if r == nil {
		return
	}
	r.tokensMu.Lock()
	defer r.tokensMu.Unlock()
	r.tokens = r.tokens.with(tokenUse{name: name, last: r.elapsed(), remote: remote}, tokenRetention)
}

// TokenReport is what one peer knows about a token. Peers of different releases exchange it as JSON.
type TokenReport struct {
	api.TokenName
	IsValid bool          `json:"valid"`
	LastUse *api.TokenUse `json:"last_use,omitempty"`
}

// reportTokens describes the tokens that this peer accepts or has seen.
func (r *Recorder) reportTokens() (reports []TokenReport) {
	for _, current := range r.validTokens {
		for _, name := range current() {
			reports = append(reports, TokenReport{TokenName: name, IsValid: true})
		}
	}
	r.tokensMu.Lock()
	defer r.tokensMu.Unlock()
	for _, use := range r.tokens {
		address, _, _ := net.SplitHostPort(use.remote) // An address that is unknown stays empty.
		last := &api.TokenUse{AgeMS: (r.elapsed() - use.last).Milliseconds(), Address: address}
		reports = append(reports, TokenReport{TokenName: use.name, LastUse: last})
	}
	return reports
}

// mergeTokens returns one sorted entry for each token that a peer accepts.
func mergeTokens(reports []Report) (tokens []api.Token) {
	byFingerprint, hasEvidence := map[string]api.Token{}, true
	for _, r := range reports {
		hasEvidence = hasEvidence && r.TokensCoverMS != nil && *r.TokensCoverMS >= api.TokenIdleTime.Milliseconds()
		for _, view := range r.Tokens {
			token := byFingerprint[view.Fingerprint]
			if view.IsValid && !slices.Contains(token.Peers, r.Peer) {
				token.Fingerprint, token.Comment = view.Fingerprint, cmp.Or(token.Comment, view.Comment)
				token.Peers = append(token.Peers, r.Peer)
			}
			if view.LastUse != nil && (token.LastUse == nil || view.LastUse.AgeMS < token.LastUse.AgeMS) {
				token.LastUse = view.LastUse
			}
			byFingerprint[view.Fingerprint] = token
		}
	}
	for _, fingerprint := range slices.Sorted(maps.Keys(byFingerprint)) {
		token := byFingerprint[fingerprint]
		switch {
		case len(token.Peers) == 0:
			continue
		case token.LastUse != nil && token.LastUse.AgeMS < api.TokenIdleTime.Milliseconds():
			token.State = api.TokenInUse
		case hasEvidence:
			token.State = api.TokenUnused
		default:
			token.State = api.TokenUnknown
		}
		tokens = append(tokens, token)
	}
	return tokens
}

// latestOfEach keeps the latest entry for each token of a client, and sorts those with the latest first.
func latestOfEach(tokens []api.ClientToken) (latest []api.ClientToken) {
	slices.SortFunc(tokens, func(a, b api.ClientToken) int {
		return cmp.Or(cmp.Compare(a.LastMS, b.LastMS), strings.Compare(a.Fingerprint, b.Fingerprint))
	})
	for _, token := range tokens {
		if !slices.ContainsFunc(latest, func(t api.ClientToken) bool { return t.Fingerprint == token.Fingerprint }) {
			latest = append(latest, token)
		}
	}
	return latest
}
