package cluster

import (
	"testing"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/registry"
)

func TestChannelIsCertainlyNotPendingOnlyIfEveryMemberSaysSo(t *testing.T) {
	t.Parallel()
	n := newIdleNode(t, 2, 1)
	channel := registry.Name{Topic: "orders", Channel: "billing"}
	yes := &peerpb.StatusResponse{HasPendingChannel: new(true)}
	no := &peerpb.StatusResponse{HasPendingChannel: new(false)}
	for name, test := range map[string]struct {
		statuses              peerStatuses
		local, found, certain bool
	}{
		"nowhere":           {statuses: peerStatuses{peerB: no, peerC: no}, certain: true},
		"on this peer":      {local: true, found: true, certain: true},
		"on a non-voter":    {statuses: peerStatuses{peerC: yes}, found: true, certain: true},
		"a member is down":  {statuses: peerStatuses{peerB: no}},
		"a member is older": {statuses: peerStatuses{peerB: {}, peerC: no}},
	} {
		n.setStatuses(test.statuses)
		n.reporter.cfg.HasPendingChannel = func(name registry.Name) bool { return test.local && name == channel }
		found, certain := n.FindPendingChannel(testContext(t), channel)
		if found != test.found || certain != test.certain {
			t.Errorf("%s: found is %v, and certain is %v", name, found, certain)
		}
		resp := n.handleQuery(t.Context(), pendingChannelRequest(channel))
		if resp.GetHasPendingChannel() != test.local {
			t.Errorf("%s: another peer gets {%v}", name, resp)
		}
	}
}
