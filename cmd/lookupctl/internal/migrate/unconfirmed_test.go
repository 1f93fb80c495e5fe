package migrate

import (
	"context"
	"testing"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/backup"
	"github.com/lookupd/lookupd/internal/api"
)

func TestImportWithholdsOnlyChannelsThatNeitherAnNSQDNorThePlanHas(t *testing.T) {
	t.Parallel()
	withDeployment(t, oldList, func(ctx context.Context, t *testing.T, d *deployment) {
		d.old1.names = backup.Names{"t": {"a", "b", "c", "planned", "unused"}, "u": {"a", "planned"}, "v": {"planned"}}
		d.n1.list, d.n1.names = bothList, backup.Names{"t": {"a", "b"}}
		d.n1.announced.HTTPPort = portOf(d.nsqadmin) // Only lookupd knows where this host reaches the nsqd.
		d.n2.list, d.n2.names = "old2:4160", backup.Names{"t": {"c"}}
		d.UnconfirmedChannels = []string{"t/planned", "v/planned"}
		changes, withheld, err := d.Import(ctx)
		must(t, err)
		checkPrints(t, "changes", changes, "[+ t + t / a + t / b + t / c + t / planned + u + v + v / planned]")
		checkMentions(t, withheld.Err(), "3 channels that no running nsqd has", "t/unused, u/a, u/planned")
	})
}

func TestImportWithholdsUnlessRepairIsKnownToBeOff(t *testing.T) {
	t.Parallel()
	on, off := api.PeerStatus{RepairChannels: new(true)}, api.PeerStatus{RepairChannels: new(false)}
	for name, test := range map[string]struct {
		peers     []api.PeerStatus
		withholds bool
	}{
		"off on all peers":    {[]api.PeerStatus{off, off}, false},
		"on for one peer":     {[]api.PeerStatus{off, on}, true},
		"unknown for a peer":  {[]api.PeerStatus{off, {}}, true},
		"no peers are listed": {nil, true},
	} {
		withDeployment(t, oldList, func(ctx context.Context, t *testing.T, d *deployment) {
			d.peers, d.old1.names = test.peers, backup.Names{"t": {"unused"}}
			changes, withheld, err := d.Import(ctx)
			must(t, err)
			if (withheld.Err() != nil) != test.withholds || (len(changes) == 1) != test.withholds {
				t.Errorf("repair is %s: got %v and %v", name, changes, withheld.Err())
			}
		})
	}
}

func TestUnconfirmedChannelsComeWithAllThatWasNotScanned(t *testing.T) {
	t.Parallel()
	withDeployment(t, oldList, func(ctx context.Context, t *testing.T, d *deployment) {
		d.old1.names = backup.Names{"t": {"maybe"}}
		d.NSQDs = map[string][]string{d.n1.address: nil, "away1:4151": nil, "away2:4151": nil}
		d.old2.failOn("/nodes")
		d.n2.failOn("/stats")
		_, withheld, err := d.Import(ctx)
		must(t, err)
		checkPrints(t, "unscanned", withheld.Unscanned,
			[]string{"nsqd " + d.n2.address, "nsqd away1:4151", "nsqd away2:4151", "the nsqds of " + d.old2.address})
		checkMentions(t, withheld.Err(), "no scanned nsqd has", "t/maybe", d.n2.address)
		checkMentions(t, withheld.Advice(), "no scanned nsqd has", "t/maybe", d.n2.address,
			"http://"+d.old1.address+"/channel/delete", "http://"+d.old2.address+"/channel/delete")
	})
}

func TestPlanNamesTheChannelsThatARepairWouldSpread(t *testing.T) {
	t.Parallel()
	withDeployment(t, oldList, func(ctx context.Context, t *testing.T, d *deployment) {
		d.n1.list = newList
		d.old1.names = backup.Names{"t": {"c", "unused"}, "u": {"c"}, "v": {"c1", "c2"}}
		d.n1.names = backup.Names{"t": {"c"}, "u": {"tail#ephemeral"}, "v": {"c1"}}
		d.n2.names = backup.Names{"t": nil, "u": {"c"}, "v": {"c2"}}
		d.UnconfirmedChannels = []string{"shown/earlier"}
		summary, err := d.Prepare(ctx, d.From, nil, nil)
		must(t, err)
		checkMentions(t, summary.Unconfirmed.Advice(), "has:\n  t/unused\nimport", "without any:\n  t/c\n  u/c\nWith")
		checkPrints(t, "the channels that the plan allows", d.UnconfirmedChannels, "[t/unused]")
	})
}
