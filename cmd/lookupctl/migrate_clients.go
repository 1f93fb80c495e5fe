package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/migrate"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
)

// This file keeps the last step of a migration or a rollback from stranding clients.

var errClients = errors.New("no nsqd was changed, because clients might find no nsqd afterwards")

// refusesToStrand reports whether s must fail if clients may depend on the addresses that it removes. The operator can
// overrule that, because some clients only look dependent. A repeated step removes nothing.
func (c *migrateCommand) refusesToStrand(s *migrate.Switch) bool {
	return !c.ignoreClients && s.DisconnectsNSQDs()
}

// checkConsumers lists the consumers that seem to use only the nsqlookupds, and fails if s may strand any.
func (c *migrateCommand) checkConsumers(ctx context.Context, s *migrate.Switch) error {
	consumers, err := c.migration.UnmovedConsumers(ctx, s)
	if len(consumers) > 0 {
		c.out.Notef("These consumers are connected to nsqds, but were not seen to find their topic through lookupd:")
		for _, consumer := range consumers {
			lookups := "no recent lookup seen"
			if consumer.Refusal != "" {
				lookups = "refused: " + health.DescribeRefusal(api.ClientHTTP, consumer.Refusal)
			}
			c.out.Notef("  %s/%s at %s (%.80q): %s",
				consumer.Topic, consumer.Channel, consumer.Address, consumer.Hostname, lookups)
		}
		c.out.Notef("If they use the nsqlookupds, they find no nsqd after the cutover. " +
			"Those that connect to nsqds directly are not affected. Nor are those that reach lookupd from another " +
			"address, as through a proxy, NAT, loopback or IPv6, or that poll a peer that has just restarted.")
	}
	if err != nil {
		c.out.Notef("Cannot tell whether all consumers use lookupd: %v", err)
	}
	if (len(consumers) > 0 || err != nil) && c.refusesToStrand(s) {
		return fmt.Errorf("%w. Give the consumers the addresses of lookupd, and run the command again. "+
			"If you know that none needs the nsqlookupds, add --ignore-clients", errClients)
	}
	return nil
}

// checkRemainingClients lists the clients that still use lookupd, and fails if s may strand any.
func (c *migrateCommand) checkRemainingClients(ctx context.Context, s *migrate.Switch) error {
	remaining := c.migration.RemainingClients(ctx, s)
	c.printRemaining(remaining)
	if !c.refusesToStrand(s) {
		return nil
	}
	if remaining.MayClear() {
		c.out.Notef("Waiting up to 10 minutes to see whether any client still polls lookupd. " +
			"--ignore-clients skips this.")
		c.migration.AwaitSilence(ctx)
		if err := ctx.Err(); err != nil {
			return err
		}
		remaining = c.migration.RemainingClients(ctx, s)
		c.printRemaining(remaining)
		if !remaining.MayStrand {
			c.out.Notef("No client was seen to poll lookupd again.")
		}
	}
	if remaining.MayStrand {
		return fmt.Errorf("%w. Give the clients the addresses of the nsqlookupds instead, and run the command again. "+
			"If you know that none needs lookupd, add --ignore-clients", errClients)
	}
	return nil
}

func (c *migrateCommand) printRemaining(remaining migrate.Remaining) {
	if len(remaining.Clients) > 0 {
		c.out.Notef("These clients have used lookupd lately:")
		for _, client := range remaining.Clients {
			role := "publisher or nsqadmin"
			if client.Kind == api.ClientConsumer {
				role = "consumer of topic " + client.Topic
			}
			c.out.Notef("  %s at %s (%q): last seen %v ago",
				role, client.Address, client.UserAgent, roundAge(client.LastMS))
		}
		c.out.NoteOnce("remaining", "Unless they also have the addresses of the nsqlookupds, "+
			"they find no nsqd after this step. "+
			"A client that has moved stays in this list until it has missed three polls.")
	}
	for _, doubt := range remaining.Doubts {
		c.out.Notef("Cannot tell whether all clients have left lookupd: %s", doubt)
	}
}
