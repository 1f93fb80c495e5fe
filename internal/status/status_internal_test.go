package status

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/internal/api"
)

func TestClockOffsetExcludesTheTimeOfTheRequest(t *testing.T) {
	round := statusRound{sent: time.UnixMilli(10_000), received: time.UnixMilli(70_000)}
	for remote, want := range map[int64]int64{4_000: -6_000, 10_000: 0, 40_000: 0, 70_000: 0, 75_000: 5_000} {
		if got := round.clockOffsetMS(remote); got != want {
			t.Errorf("remote time %d: offset %d, want %d", remote, got, want)
		}
	}
}

func TestDetailsOfThePreviousReleaseGetTheirMissingFields(t *testing.T) {
	const about = `{"error": "its disk is full",
		"coverage": {"first": [{"reason": "a shared address gets no changes: details"}]}}`
	d := new(Reporter).decodeDetails(cluster.PolledPeer{Response: &peerpb.StatusResponse{About: []byte(about)}})
	if !d.DiskFull || !d.Coverage.First[0].Shared {
		t.Errorf("got disk_full %t and %+v", d.DiskFull, d.Coverage)
	}
}

func TestRefusedOldPeerIsNotSaidToBeSilent(t *testing.T) {
	refusal := fmt.Errorf("dial: %w", &transport.OldPeerError{Node: "c-00000001", Version: "0.5.4"})
	p := peerStatus(cluster.PolledPeer{ID: "c-00000001", Err: refusal}, details{}, statusRound{})
	if p.Health != api.HealthDown || !p.TooOld || !strings.Contains(p.Error, "it has 0.5.4") {
		t.Errorf("the peer is %s: %s", p.Health, p.Error)
	}
}
