package main

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
)

const completionTimeout = 300 * time.Millisecond // The user is waiting at the shell prompt.

// complete suggests values for the next argument of the usage line. If no peer responds, it suggests nothing.
func (e *env) complete(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
	words, next := strings.Fields(cmd.Use)[1:], len(args)
	if strings.Contains(cmd.Use, "...") {
		next = min(next, len(words)-1)
	}
	if next >= len(words) || e.setup(cmd, args) != nil { // Cobra does not run this command's hooks.
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	word := strings.Trim(words[next], "[].")
	if word == "FILE" || word == "DIR" {
		return nil, cobra.ShellCompDirectiveDefault
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
	defer cancel()
	e.lookupd.Timeout = completionTimeout
	names := candidates(ctx, e.lookupd.AllowStale(), word, args, prefix)
	names = slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, prefix) })
	return names, cobra.ShellCompDirectiveNoFileComp
}

// candidates returns the possible values of a placeholder, given the arguments before it.
func candidates(ctx context.Context, c *client.Client, word string, args []string, prefix string) (names []string) {
	switch word {
	case "NAME":
		status, _, _ := c.Status(ctx)
		return peerNames(status)
	case "TOPIC":
		names, _, _ = c.Topics(ctx)
	case "CHANNEL":
		names, _, _ = c.Channels(ctx, args[0])
	case "HOST:PORT":
		topic, _, _ := c.Lookup(ctx, args[0], "")
		return mapped(topic.Producers, registry.ProducerInfo.HTTPAddress)
	case "ADDRESS":
		producers, _ := c.Producers(ctx, prefix, "")
		return mapped(producers, func(p api.ProducerState) string { return string(p.ID) })
	case "NSQD":
		nsqds, _ := c.FindNSQDs(ctx)
		perHost := map[string]int{}
		for _, n := range nsqds {
			perHost[n.Hostname]++
		}
		for _, n := range nsqds {
			if names = append(names, string(n.ID)); perHost[n.Hostname] == 1 {
				names = append(names, n.Hostname)
			}
		}
	case "LEVEL":
		return slices.Clone(logLevels)
	}
	return names
}

// mapped applies fn to each item.
func mapped[T, R any](items []T, fn func(T) R) (results []R) {
	for _, item := range items {
		results = append(results, fn(item))
	}
	return results
}
