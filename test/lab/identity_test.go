package lab_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"slices"
	"syscall"
	"testing"

	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/test/lab"
)

// identity is what an nsqd says about itself.
type identity struct {
	Hostname         string `json:"hostname"`
	BroadcastAddress string `json:"broadcast_address"`
}

func identify(t *testing.T, url string) (id identity, _ error) {
	body, err := lab.Request(t.Context(), http.MethodGet, url+"/info", "")
	if err != nil {
		return id, err
	}
	err = json.Unmarshal(body, &id)
	return id, err
}

func TestBalancerRoutes(t *testing.T) {
	haproxy, err := exec.LookPath("haproxy")
	if err != nil {
		testutil.SkipMissing(t, "haproxy")
	}
	nsqd := lab.MustBuild(t, lab.NSQCommand("nsqd"))
	lab.InOwnNetwork(t, func(t *testing.T, n *lab.Network) {
		g, dir := lab.NewGroup(t)
		fleet := lab.NewFleet(n, g, lab.FleetConfig{NSQD: nsqd, Dir: dir})
		// Each route has the number of nsqds that respond at one announced address.
		for route, want := range map[lab.Route]int{
			lab.OwnAddress: 1, lab.ClosedAddress: 0, lab.SharedAddress: 2, lab.AliasAddress: 2,
		} {
			b, err := fleet.NewBalancer(lab.BalancerConfig{HAProxy: haproxy, Mode: "http", Route: route, NSQDs: 2})
			must(t, err)
			for _, p := range []lab.Process{b, b.NSQDs[0], b.NSQDs[1]} {
				must(t, lab.Start(t.Context(), p))
			}
			if got := respondents(t, b.NSQDs[0].Host); len(got) != want {
				t.Errorf("%s: %v respond at the announced address, want %d nsqds", route, got, want)
			}
			if got := respondents(t, b.Address); len(got) != 2 {
				t.Errorf("%s: %v respond at the balancer, want both nsqds", route, got)
			}
		}
	})
}

// respondents returns the host names of the nsqds that respond to several requests at the HTTP port of an address.
func respondents(t *testing.T, address string) (hostnames []string) {
	for range 4 {
		id, err := identify(t, fmt.Sprintf("http://%s:4151", address))
		if errors.Is(err, syscall.ECONNREFUSED) {
			continue
		}
		must(t, err)
		hostnames = append(hostnames, id.Hostname)
	}
	slices.Sort(hostnames)
	return slices.Compact(hostnames)
}

func TestFleetIdentities(t *testing.T) {
	nsqd := lab.MustBuild(t, lab.NSQCommand("nsqd"))
	lab.InOwnNetwork(t, func(t *testing.T, n *lab.Network) {
		g, dir := lab.NewGroup(t)
		fleet := lab.NewFleet(n, g, lab.FleetConfig{NSQD: nsqd, Dir: dir})
		// run starts and stops an nsqd, checks who it is and whether it has a topic, and gives it that topic.
		run := func(d *lab.NSQD, want identity, wantData bool) {
			t.Helper()
			must(t, lab.Start(t.Context(), d))
			got, err := identify(t, d.URL())
			must(t, err)
			topics, err := d.Topics(t.Context())
			must(t, err)
			if got != want || (len(topics) > 0) != wantData {
				t.Errorf("got %+v with %d topics, want %+v with data: %v", got, len(topics), want, wantData)
			}
			must(t, d.Publish(t.Context(), "orders", "m"))
			must(t, d.Stop(testutil.Timeout))
		}
		a, err := fleet.NewNSQD(lab.Plain, nil)
		must(t, err)
		run(a, identity{a.Name(), a.Host}, false)

		recreated, err := fleet.Recreate(a)
		must(t, err)
		if recreated.Hostname == a.Hostname {
			t.Errorf("the recreated nsqd has kept the host name %s", a.Hostname)
		}
		run(recreated, identity{recreated.Hostname, a.Host}, true)
	})
}
