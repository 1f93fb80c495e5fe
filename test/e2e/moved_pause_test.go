package e2e_test

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/supervisor"
)

// An nsqd stops when a repair has created one of three channels. It returns with other ports, so the leader cannot know
// that it is the same one.
func TestCheckFindsAMovedPause(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.cluster(1, repairFlag)
	peer := c.Peers[0]
	for _, channel := range repairedChannels { // The leader would add required channels at the new address.
		mustPost(t, peer.URL("/channel/create?required=false&topic=orders&channel="+channel))
	}
	old := w.proxiedNSQD(t, "nsqd", cutOff(t, peer.TCPAddress())...)
	w.start(old)
	held := old.holdAt("orders", repairStep{"/channel/create", "before"})
	old.publishBacklog(t, "orders")
	held.wait(t)
	old.readOnly.Store(true)
	must(t, old.Stop(patience))
	held.release()

	moved, healthy := w.nsqd("nsqd", peer.TCPAddress()), w.nsqd("healthy", peer.TCPAddress())
	unreadable := w.startNSQD(supervisor.NSQDConfig{
		Name: "unreadable", Lookupds: c.TCPAddresses(), Args: []string{fmt.Sprint("-broadcast-http-port=", deadEnd(t))},
	})
	for _, n := range []*nsqd{healthy, unreadable} {
		mustPost(t, n.url("/topic/create?topic=orders"))
	}
	mustPost(t, healthy.url("/topic/create?topic=unrelated"))
	mustPost(t, healthy.url("/topic/pause?topic=unrelated"))

	want := map[string]api.Level{old.id(): api.LevelCrit, moved.id(): api.LevelCrit, unreadable.id(): api.LevelUnknown}
	commands := map[string]string{}
	check := func(ctx context.Context) error {
		out, _ := w.shell(ctx, "lookupctl check -o json -a "+peer.HTTPAddress()) // The exit code is the level.
		var result api.Check
		if err := json.Unmarshal([]byte(out), &result); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		got := map[string]api.Level{}
		for _, f := range result.Findings {
			if f.Rule == "pauses" {
				got[f.Subject], commands[f.Subject] = f.Level, f.Command
			}
		}
		if !maps.Equal(got, want) {
			return fmt.Errorf("the rule reports %v, want %v:\n%s", got, want, out)
		}
		return nil
	}
	eventually(t, check)
	w.mustShell(commands[moved.id()])
	moved.wantBacklog(t, "orders")
	delete(want, moved.id())
	must(t, check(within(t, patience)))
}
