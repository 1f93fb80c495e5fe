package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/output"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
)

func newClients(e *env) *cobra.Command {
	var filter client.Filter
	cmd := e.view("clients [TOPIC]", "List who looks up topics, and whom lookupd refuses",
		func(ctx context.Context, e *env, args []string) error {
			if len(args) > 0 {
				filter.Topic = args[0]
			}
			list, err := e.lookupd.Clients(ctx, filter)
			if err != nil {
				return err
			}
			return printClients(e.out, list)
		})
	cmd.Long = cmd.Short + `.
It merges what the peers have seen in the last hour, with problems first. It needs admin access, but no quorum.
Below the list, it says for each token whether any program still uses it.`
	cmd.Flags().StringVar(&filter.Result, "result", "",
		"only clients whose latest result is refused, unknown_topic, unavailable, found or served")
	cmd.Flags().StringVar(&filter.Part, "match", "",
		"only clients whose address, topic, user agent, or token comment or fingerprint contains this text")
	return cmd
}

func printClients(out *output.Printer, list api.Clients) error {
	tokenColumn := "+TOKEN"
	if len(list.Tokens) > 0 {
		tokenColumn = "TOKEN"
	}
	t := output.NewTable("ADDRESS", "KIND", "TOPIC", "LAST SEEN", "REQUESTS", "RESULT",
		"+SINCE", "+PEERS", "+REFUSED BY", "+USER AGENT", tokenColumn)
	for _, c := range list.Clients {
		last := roundAge(c.LastMS).String() + " ago"
		if !c.Active {
			last += " (gone)"
		}
		t.Add(c.Address, c.Kind, c.Topic, last, c.Requests, describeResult(c),
			roundAge(c.SinceMS).String()+" ago", strings.Join(c.Peers, " "),
			strings.Join(c.RefusedBy, " "), c.UserAgent, describeClientTokens(c))
	}
	if err := out.Table(list, t); err != nil {
		return err
	}
	if len(list.Clients) == 0 {
		out.Captionf("No matching client was seen in the last %v.", clientsCovered(list))
	}
	for _, token := range list.Tokens {
		out.Captionf("Token %s: %s. Accepted by %s.", token.TokenName, describeUse(token),
			strings.Join(token.Peers, ", "))
	}
	if list.Truncated {
		out.Notef("Only the first %d clients are listed: name a topic, or use --result or --match.", len(list.Clients))
	}
	for _, gap := range health.ClientGaps(list) {
		out.Notef("The list is incomplete: %s", gap)
	}
	noteTokenGaps(out, list)
	return nil
}

// describeClientTokens names the tokens of a client, with an age for each but that of its latest request.
func describeClientTokens(c api.Client) string {
	names := make([]string, len(c.Tokens))
	for i, token := range c.Tokens {
		names[i] = token.String()
		if i > 0 || token.LastMS > c.LastMS {
			names[i] += " " + roundAge(token.LastMS).String() + " ago"
		}
	}
	return strings.Join(names, ", ")
}

func describeUse(token api.Token) string {
	state := strings.ReplaceAll(string(token.State), "_", " ")
	if use := token.LastUse; use != nil {
		return fmt.Sprintf("%s, last seen %v ago from %s", state, roundAge(use.AgeMS), use.Address)
	}
	return state + ", not seen"
}

// noteTokenGaps names the responding peers that may have missed the use of a token.
func noteTokenGaps(out *output.Printer, list api.Clients) {
	hasUnknown := slices.ContainsFunc(list.Tokens, func(t api.Token) bool { return t.State == api.TokenUnknown })
	for _, s := range list.Sources {
		switch {
		case s.Coverage == api.CoverageNoResponse:
		case s.TokensCoverMS == nil:
			out.Notef("Which tokens %s has seen is unknown until all peers are upgraded.", s.Peer)
		case hasUnknown && *s.TokensCoverMS < api.TokenIdleTime.Milliseconds():
			out.Notef("%s started only %v ago, and a token counts as unused after %v.",
				s.Peer, roundAge(*s.TokensCoverMS), api.TokenIdleTime)
		}
	}
}

func describeResult(c api.Client) string {
	result := strings.ReplaceAll(string(c.Result), "_", " ")
	switch {
	case c.Result == api.ResultRefused:
		return result + ": " + health.DescribeRefusal(c.Kind, c.Reason)
	case len(c.RefusedBy) > 0:
		return result + ", but refused by " + strings.Join(c.RefusedBy, ", ")
	}
	return result
}

// clientsCovered returns the period for which all responding peers have complete records.
func clientsCovered(list api.Clients) time.Duration {
	var shortest int64
	for _, s := range list.Sources {
		if s.CoversMS > 0 && (shortest == 0 || s.CoversMS < shortest) {
			shortest = s.CoversMS
		}
	}
	return roundAge(shortest)
}

func roundAge(ms int64) time.Duration {
	return (time.Duration(ms) * time.Millisecond).Round(time.Second)
}
