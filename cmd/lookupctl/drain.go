package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/drain"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/periodic"
	"github.com/lookupd/lookupd/internal/text"
	"github.com/lookupd/lookupd/registry"
)

func newDrain(e *env) *cobra.Command {
	var wait, moved bool
	run := func(ctx context.Context, e *env, args []string) error {
		if wait {
			var cancel context.CancelFunc
			ctx, cancel = e.limitWait(ctx)
			defer cancel()
		}
		nsqds, err := e.lookupd.FindNSQDs(ctx, args[0])
		if err != nil {
			return err
		}
		if moved && !wait {
			e.out.Notef("--publishers-moved has no effect without --wait.")
		}
		id := nsqds[0].ID
		result := fmt.Sprintf("%s is draining. Lookups return it until it reports no messages.\n"+
			"Move its publishers now. Those that use package discovery leave by themselves.", id)
		// The counts only add a warning, so the drain goes ahead without them.
		page, _, _ := client.Get[api.TopicsPage](ctx, e.lookupd, api.PathV1Topics, "limit", 1, "without", id)
		if page.Without != nil && page.Without.Topics > 0 {
			list := "lookupctl topics --without " + text.Quote(string(id))
			if !strings.Contains(list, "'") { // Nested quotes would cancel each other when pasted.
				list = "'" + list + "'"
			}
			result += fmt.Sprintf("\n%s: %s lists them. Publish to another nsqd first.",
				describeWithout(string(id), *page.Without), list)
		}
		if !wait {
			result += "\nBefore you stop it, check that it is empty: " + text.Command("nsqd drain --wait", id)
		}
		if err := setDrain(ctx, e, id, true, result); err != nil || !wait || e.dryRun {
			return err
		}
		return waitDrained(ctx, e, &drain.Watcher{Lookupd: e.lookupd, NSQ: e.nsq, ID: id, PublishersMoved: moved})
	}
	cmd := e.change("drain NSQD", "Take an nsqd out of use without losing a message", run)
	cmd.Long = cmd.Short + `.
Publishers that use the discovery package leave it at once. Move other publishers yourself. Consumers read what
is left. When the nsqd reports no messages and no publisher is connected, lookups leave it out. Stop it only when
--wait says so.
nsqd does not tell a publisher that has not published yet from other programs that are connected. If you have
moved all publishers, --publishers-moved does not wait for such connections.
After a crash, nsqd does not count all messages. So in the first 78 seconds after any start, it is empty only
once each durable channel has had a consumer that was ready. --wait also asks each channel that has been idle since
the start for one message, and requeues it.
It stays drained, also after a restart, until 'lookupctl nsqd undrain'. The drain also ends if an nsqd with
another host name takes its address, or after it has been away for 24 hours.`
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until the nsqd is drained, and show what is left")
	cmd.Flags().BoolVar(&moved, "publishers-moved", false, "with --wait: ignore connections that have not published")
	return cmd
}

func undrain(ctx context.Context, e *env, args []string) error {
	id := registry.ProducerID(args[0]) // An nsqd that is not connected can still have a drain mark.
	if nsqds, err := e.lookupd.FindNSQDs(ctx, args[0]); err == nil {
		id = nsqds[0].ID
	} else if e.dryRun {
		list, _ := e.lookupd.NSQDs(ctx)
		if !slices.ContainsFunc(list.Away, func(n registry.AwayNSQD) bool { return n.ID == id }) {
			return err
		}
	}
	return setDrain(ctx, e, id, false, fmt.Sprintf("Lookups return %s, and publishers use it.", id))
}

func setDrain(ctx context.Context, e *env, id registry.ProducerID, on bool, result string) error {
	path := client.Path(api.PathNSQDs+"/"+url.PathEscape(string(id)), "drain", strconv.FormatBool(on))
	if e.dryRun {
		result = "After the change: " + result
	} else if _, err := e.lookupd.Do(ctx, http.MethodPut, path, nil); err != nil {
		return err
	}
	return e.out.Messagef("%s", result)
}

var drainResults = map[drain.State]string{
	drain.Empty:   "is empty. You can stop it. Lookups return it until then.",
	drain.Drained: "is drained. You can stop it.",
	drain.Stopped: "is drained, and has stopped.",
}

func printDrained(e *env, w *drain.Watcher, state drain.State) {
	if unchecked := w.Unchecked(); unchecked == "" {
		e.out.Linef("%s %s", w.ID, drainResults[state])
	} else {
		e.out.Linef("%s %s But if it has crashed, it may still have messages.", w.ID, drainResults[state])
		e.out.Notef("After a crash, nsqd can have messages that it does not count. Not checked for those: %s.\n"+
			"  -> If it has crashed since consumers last read these, let them read first: %s",
			unchecked, text.Command("nsqd undrain", w.ID))
	}
	if state != drain.Stopped {
		e.out.Notef("An HTTP publisher shows only while it publishes: move all before you stop the nsqd.")
	}
}

// waitDrained prints each new reason to wait, until the nsqd is safe to stop.
func waitDrained(ctx context.Context, e *env, w *drain.Watcher) error {
	for last := ""; ctx.Err() == nil; periodic.Sleep(ctx, pollInterval) {
		switch state, reason, err := w.Poll(ctx); {
		case err != nil:
			return err
		case state != drain.Waiting:
			printDrained(e, w, state)
			return nil
		case reason != last && ctx.Err() == nil: // A request that was cut off says nothing about the nsqd.
			last = reason
			e.out.Notef("%s", reason)
		}
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return fmt.Errorf("not drained after %v; the drain goes on", e.timeout)
	}
	return errors.New("interrupted; the nsqd is still being drained")
}
