package clients

import (
	"cmp"
	"slices"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
)

// maxRefusalTopics limits api.Refusal.Topics.
const maxRefusalTopics = 100

// Collect returns the clients of the cluster that match q. ask sends a query to the peers and returns one Report for
// each, always in the same order. That of a peer that has not responded says so in its Coverage.
func Collect(q Query, ask func(Query) []Report) api.Clients {
	reports := ask(q)
	all := api.Clients{Complete: true, Sources: []api.ClientSource{}, Tokens: mergeTokens(reports)}
	for _, r := range reports {
		all.Sources, all.Truncated = append(all.Sources, r.ClientSource), all.Truncated || r.Truncated
	}
	if all.Clients = merge(reports); len(all.Clients) > q.limit() {
		all.Clients, all.Truncated = all.Clients[:q.limit()], true
	}
	// The filter or the limit may have hidden that another peer has since given one of these clients another result,
	// or has seen it with another token.
	if len(reports) > 1 && len(all.Clients) > 0 && (all.Truncated || q.Result != "" || q.Part != "") {
		var exact Query
		for _, c := range all.Clients {
			exact.IDs = append(exact.IDs, c.ClientID)
		}
		for i, r := range ask(exact) {
			if r.Coverage == api.CoverageComplete {
				reports[i] = r
			} else {
				all.Sources[i] = r.ClientSource
			}
		}
		all.Clients = slices.DeleteFunc(merge(reports), func(c api.Client) bool {
			return q.Result != "" && c.Result != q.Result
		})
		all.Clients = all.Clients[:min(len(all.Clients), q.limit())]
	}
	for _, source := range all.Sources {
		all.Complete = all.Complete && source.Coverage == api.CoverageComplete
	}
	return all
}

// merge returns one sorted entry for each client in the reports.
func merge(reports []Report) []api.Client {
	byID := map[api.ClientID][]api.Client{}
	for _, r := range reports {
		for _, c := range r.Clients {
			c.Peers = []string{r.Peer}
			byID[c.ClientID] = append(byID[c.ClientID], c)
		}
	}
	merged := make([]api.Client, 0, len(byID))
	for _, views := range byID {
		merged = append(merged, combine(views))
	}
	slices.SortFunc(merged, func(a, b api.Client) int { return compare(a.Result, b.Result, a.ClientID, b.ClientID) })
	return merged
}

// combine merges what several peers know of one client. The latest request decides the result.
func combine(views []api.Client) api.Client {
	latest := slices.MinFunc(views, func(a, b api.Client) int { return cmp.Compare(a.LastMS, b.LastMS) })
	c := api.Client{ClientID: latest.ClientID, Result: latest.Result, Reason: latest.Reason, LastMS: latest.LastMS}
	servedElsewhere := false
	for _, v := range views {
		c.Peers, c.Active = append(c.Peers, v.Peers...), c.Active || v.Active
		c.Tokens = append(c.Tokens, v.Tokens...)
		if v.Result == api.ResultRefused {
			c.RefusedBy = append(c.RefusedBy, v.Peers...)
		} else if v.Active {
			servedElsewhere = true // Consumers poll the peers in turn, and one that serves them is enough.
		}
		if v.Result == c.Result && v.Reason == c.Reason {
			c.Requests, c.SinceMS = c.Requests+v.Requests, max(c.SinceMS, v.SinceMS)
			c.Persistent = c.Persistent || v.Persistent
		}
	}
	c.Tokens = latestOfEach(c.Tokens)
	c.Persistent = c.Persistent && c.Requests >= minAttempts && !servedElsewhere
	return c
}

// Summarize collects the persistently refused clients, and counts them by kind and reason. ask is as for Collect.
func Summarize(ask func(Query) []Report) api.RefusedClients {
	refused := Collect(Query{Result: api.ResultRefused, Recent: true}, ask)
	var groups []api.Refusal
	for _, c := range refused.Clients {
		if !c.Persistent {
			continue
		}
		i := slices.IndexFunc(groups, func(g api.Refusal) bool { return g.Kind == c.Kind && g.Reason == c.Reason })
		if i < 0 {
			i, groups = len(groups), append(groups, api.Refusal{Kind: c.Kind, Reason: c.Reason})
		}
		g := &groups[i]
		g.Clients, g.SinceMS = g.Clients+1, max(g.SinceMS, c.SinceMS)
		g.Peers = slices.Compact(slices.Sorted(slices.Values(append(g.Peers, c.RefusedBy...))))
		if registry.ValidName(c.Topic) && len(g.Topics) < maxRefusalTopics && !slices.Contains(g.Topics, c.Topic) {
			g.Topics = append(g.Topics, c.Topic)
		}
	}
	slices.SortFunc(groups, func(a, b api.Refusal) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Reason, b.Reason))
	})
	return api.RefusedClients{Refusals: groups, RefusalsIncomplete: !refused.Complete || refused.Truncated}
}
