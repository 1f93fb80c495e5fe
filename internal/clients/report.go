package clients

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/lookupd/lookupd/internal/api"
)

// MaxLimit is the maximum number of clients in a report.
const MaxLimit = 1000

const (
	// A client is persistently refused after minAttempts refusals, if one peer has refused it over a period of
	// minPersistence. An nsqd retries every 15 s, and a port scan is over sooner.
	minAttempts    = 3
	minPersistence = 20 * time.Second

	// A client is active until it has missed missedPolls polls, but at least for minActive. Until it has shown its
	// interval, it is assumed to have that of NSQ's client libraries.
	missedPolls     = 3
	minActive       = 30 * time.Second
	defaultInterval = time.Minute
)

// Query selects clients. Fields with their zero value match all. Peers of different releases exchange it as JSON.
type Query struct {
	Topic  string           `json:"topic,omitempty"`
	Result api.ClientResult `json:"result,omitempty"`
	Part   string           `json:"part,omitempty"` // Part is matched against address, topic, user agent and tokens.
	// Recent omits the clients that were last seen too long ago to be active.
	Recent bool `json:"recent,omitempty"`
	Limit  int  `json:"limit,omitempty"`
	// IDs, if set, selects exactly these clients, whatever the other fields say.
	IDs []api.ClientID `json:"ids,omitempty"`
}

func (q Query) limit() int { return max(1, min(cmp.Or(q.Limit, MaxLimit), MaxLimit)) }

// Report is one peer's response to a Query. Peers of different releases exchange it as JSON. Persistent means only that
// this peer has refused the client for long enough, and Collect decides the rest.
type Report struct {
	api.ClientSource
	Clients   []api.Client  `json:"clients"`
	Truncated bool          `json:"truncated"`
	Tokens    []TokenReport `json:"tokens,omitempty"`
}

// Report returns the records that match q. It leaves the name of the peer empty.
func (r *Recorder) Report(q Query) Report {
	records, now, source := r.snapshot(q)
	report, part := Report{ClientSource: source, Tokens: r.reportTokens()}, strings.ToLower(q.Part)
	if part != "" {
		records = slices.DeleteFunc(records, func(c record) bool {
			texts := []string{c.id.Address, c.id.Topic, c.id.UserAgent}
			for _, token := range c.describeTokens(now) {
				texts = append(texts, token.String())
			}
			return !strings.Contains(strings.ToLower(strings.Join(texts, "\n")), part)
		})
	}
	slices.SortFunc(records, func(a, b record) int { return compare(a.result, b.result, a.id, b.id) })
	if report.Truncated = len(records) > q.limit(); report.Truncated {
		records = records[:q.limit()]
	}
	for _, c := range records {
		report.Clients = append(report.Clients, c.describe(now))
	}
	return report
}

// snapshot copies the records that may match q, so that lookups do not wait while they are searched and sorted.
func (r *Recorder) snapshot(q Query) (records []record, now time.Duration, source api.ClientSource) {
	window := retention
	if q.Recent {
		window = maxInterval
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	now = r.elapsed()
	source = api.ClientSource{Coverage: api.CoverageComplete, CoversMS: min(now, window).Milliseconds()}
	source.TokensCoverMS = new(min(now, tokenRetention).Milliseconds())
	if q.IDs != nil {
		for _, id := range q.IDs {
			if e := r.byKey[r.key(id)]; e != nil && now-e.Value.(*record).last <= retention {
				records = append(records, e.Value.(*record).clone())
			}
		}
		return records, now, source
	}
	for _, p := range []*pool{&r.refused, &r.unknown, &r.served} {
		if q.Result != "" && p != r.poolOf(q.Result) {
			continue
		}
		if p.overflowed && now-p.lostUntil <= window {
			source.Coverage = api.CoverageOverflow
			source.CoversMS = min(source.CoversMS, (now - p.lostUntil).Milliseconds())
		}
		for e := p.records.Front(); e != nil && now-e.Value.(*record).last <= window; e = e.Next() {
			c := e.Value.(*record)
			if (q.Topic == "" || c.id.Topic == q.Topic) && (q.Result == "" || c.result == q.Result) {
				records = append(records, c.clone())
			}
		}
	}
	return records, now, source
}

func (c record) clone() record {
	c.tokens = slices.Clone(c.tokens)
	return c
}

func (c record) describeTokens(now time.Duration) (tokens []api.ClientToken) {
	for _, use := range c.tokens {
		if age := now - use.last; age <= retention {
			tokens = append(tokens, api.ClientToken{TokenName: use.name, LastMS: age.Milliseconds()})
		}
	}
	return tokens
}

func (c record) describe(now time.Duration) api.Client {
	interval, established := defaultInterval, c.last-c.first >= minPersistence
	if established {
		interval = c.interval
	}
	active := now-c.last <= min(max(missedPolls*interval, minActive), maxInterval)
	return api.Client{
		ClientID: c.id, Result: c.result, Reason: c.reason, Requests: c.requests,
		SinceMS: (now - c.first).Milliseconds(), LastMS: (now - c.last).Milliseconds(), Active: active,
		Persistent: c.result == api.ResultRefused && !c.reason.IsNoise() && established && active,
		Tokens:     c.describeTokens(now),
	}
}

// compare orders clients by the severity of their result, and then by ID.
func compare(resultA, resultB api.ClientResult, a, b api.ClientID) int {
	if resultA != resultB {
		return cmp.Compare(slices.Index(api.ClientResults, resultA), slices.Index(api.ClientResults, resultB))
	}
	return cmp.Or(strings.Compare(a.Topic, b.Topic), strings.Compare(string(a.Kind), string(b.Kind)),
		strings.Compare(a.Address, b.Address), strings.Compare(a.UserAgent, b.UserAgent))
}
