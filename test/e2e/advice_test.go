package e2e_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
)

// These tests cover what lookupctl advises and warns of, mostly while a migration is under way.

// mustHaveInOrder fails the test unless the output has the parts, one after another.
func mustHaveInOrder(t *testing.T, out string, parts ...string) {
	t.Helper()
	rest := out
	for _, part := range parts {
		_, after, found := strings.Cut(rest, part)
		if !found {
			t.Fatalf("%q is missing or out of order in:\n%s", part, out)
		}
		rest = after
	}
}

func TestSetLookupdsKeepsNSQLookupds(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.cluster(1)
	peerTCP := c.TCPAddresses()[0]
	alias := strings.Replace(peerTCP, "127.0.0.1", "localhost", 1)
	_, responding, _ := w.nsqlookupd("old")
	const listed, gone = "127.0.0.1:1", "127.0.0.1:2" // Nothing listens at these ports.
	var nsqds []*nsqd
	for _, name := range []string{"one", "two"} {
		n := w.nsqd(name, alias, responding, listed, gone)
		n.publish(t, "orders", name)
		nsqds = append(nsqds, n)
	}
	showEverywhere(t, c.Peers, "orders", nsqds[0].id(), nsqds[1].id())
	setLookupds := func(plan string, want ...string) string {
		t.Helper()
		must(t, os.WriteFile(filepath.Join(w.dir, "lookupctl-migration.json"), []byte(plan), 0o600))
		out := w.mustShell("lookupctl -a " + c.Peers[0].HTTPAddress() + " nsqd set-lookupds")
		slices.Sort(want)
		for _, n := range nsqds {
			var got []string
			must(t, json.Unmarshal([]byte(mustGet(t, n.url("/config/nsqlookupd_tcp_addresses"))), &got))
			if !slices.Equal(got, want) {
				t.Fatalf("%s has %v, want %v:\n%s", n.Name(), got, want, out)
			}
		}
		return out
	}

	out := setLookupds(`{"from_tcp": [`, peerTCP, alias, responding, listed, gone)
	mustHaveInOrder(t, out, "the migration file cannot be read")

	out = setLookupds(`{"from_tcp": ["`+listed+`"]}`, peerTCP, responding, listed)
	mustHaveInOrder(t, out, "REMOVE", "Keeping "+responding+",", "Keeping "+listed+",", "migrate cutover",
		"Warning: this removes "+gone+", where", "-lookupd-tcp-address="+responding)
	if clients := mustGet(t, c.Peers[0].URL("/v1/clients?result=refused")); strings.Contains(clients, "bad_request") {
		t.Errorf("the probe counts as a refused client: %s", clients)
	}

	// A peer has taken the address of one nsqlookupd, and another is down, but the third is still in use.
	plan := fmt.Sprintf(`{"from_tcp": [%q, %q, %q]}`, peerTCP, listed, responding)
	out = setLookupds(plan, peerTCP, responding, listed)
	mustHaveInOrder(t, out, "which lookupctl-migration.json lists")

	// None of the file's nsqlookupds responds. The one that does respond is not in the file, and stays for that reason.
	out = setLookupds(fmt.Sprintf(`{"from_tcp": [%q, %q]}`, peerTCP, listed), peerTCP, responding)
	mustHaveInOrder(t, out, "seems outdated", "Warning: this removes "+listed+", where")
}

// A silent address is no evidence that its nsqlookupd is gone: a firewall may keep out only the operator's host.
func TestSetLookupdsKeepsASilentAddressOfAnOutdatedPlan(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	peer := w.cluster(1).Peers[0]
	silent, err := net.Listen("tcp", testutil.FreeAddress(t))
	must(t, err)
	defer silent.Close()
	n := w.nsqd("nsqd", peer.TCPAddress(), silent.Addr().String())
	n.publish(t, "orders", "hello")
	showEverywhere(t, []*supervisor.Peer{peer}, "orders", n.id())
	plan := fmt.Appendf(nil, `{"from_tcp": [%q, %q]}`, peer.TCPAddress(), silent.Addr())
	must(t, os.WriteFile(filepath.Join(w.dir, "lookupctl-migration.json"), plan, 0o600))

	out := w.mustShell("lookupctl -a " + peer.HTTPAddress() + " nsqd set-lookupds")
	if got := mustGet(t, n.url("/config/nsqlookupd_tcp_addresses")); !strings.Contains(got, silent.Addr().String()) {
		t.Errorf("the nsqd has only %s:\n%s", got, out)
	}
	mustHaveInOrder(t, out, "Keeping "+silent.Addr().String(), "delete the file")
}

func TestCutoverWarnsNextToItsPrompt(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	_, oldTCP, oldHTTP := w.nsqlookupd("old")
	n, peer := w.nsqd("nsqd", oldTCP), w.cluster(1).Peers[0]
	must(t, newInbox(t, "orders").ConnectToNSQD(n.id()))
	eventually(t, func(ctx context.Context) error {
		body, err := get(ctx, oldHTTP, "/lookup?topic=orders")
		if err == nil && !strings.Contains(body, `"channels":["`) {
			return fmt.Errorf("the consumer has not subscribed: %s", body)
		}
		return err
	})
	w.mustShell("lookupctl migrate plan --from " + oldHTTP + " --to " + peer.HTTPAddress() + "; lookupctl migrate add")
	// The command fails, because it cannot ask.
	out, _ := w.shell(within(t, patience), "command lookupctl migrate cutover --ignore-clients")
	mustHaveInOrder(t, out, "REMOVE", "These consumers are connected", "Change 1 list?")
}

func TestLookupctlChangesNothingAtAnNSQLookupd(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	_, _, old := w.nsqlookupd("old")
	mustPost(t, "http://"+old+"/channel/create?topic=orders&channel=billing")
	before := mustGet(t, "http://"+old+"/lookup?topic=orders")
	for _, command := range []string{
		"status", "status --local", "status --wait-voters=3", "check", "snapshot save backup", "prune",
		"channel create orders audit", "channel delete orders billing", "topic delete orders",
	} {
		out, err := w.shell(within(t, patience), "lookupctl -a "+old+" "+command)
		if err == nil || !strings.Contains(out, "is an nsqlookupd") {
			t.Errorf("%s: %v\n%s", command, err, out)
		}
	}
	if after := mustGet(t, "http://"+old+"/lookup?topic=orders"); after != before {
		t.Errorf("the topic was %s, and is now %s", before, after)
	}
}

func TestLookupctlNamesAWrongPort(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	_, oldTCP, oldHTTP := w.nsqlookupd("old")
	n, peer := w.nsqd("nsqd", oldTCP), w.cluster(1).Peers[0]
	const definite, possible = "is a TCP port", "is that its HTTP port?"
	peerPort := supervisor.Address(peer.Ports().Peer)
	for command, want := range map[string]string{
		"status -a " + peer.TCPAddress():                                   definite,
		"topic create orders -a " + peer.TCPAddress():                      definite,
		"leader transfer -a " + peer.TCPAddress():                          definite,
		"topics -a " + n.id():                                              definite,
		"topics -a " + peerPort:                                            possible,
		"migrate plan --from " + oldHTTP + " --to " + peer.TCPAddress():    definite,
		"migrate plan --from " + oldTCP + " --to " + peer.HTTPAddress():    "--from needs the HTTP port",
		"migrate plan --from " + n.url("") + " --to " + peer.HTTPAddress(): "--from needs the HTTP port",
	} {
		out, err := w.shell(within(t, patience), "lookupctl "+command)
		misleads := strings.Contains(out, `\x00`) || strings.Contains(out, "may have been applied")
		if err == nil || !strings.Contains(out, want) || misleads {
			t.Errorf("%s: %v, want %q in:\n%s", command, err, want, out)
		}
	}
}

func TestLookupctlAdvisesItsOwnCommands(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.cluster(3, stableLeader)
	asked, needed, down := c.Peers[0], c.Peers[1], c.Peers[2]
	lead(t, asked)
	must(t, down.Kill())
	for command, want := range map[string]string{
		"peer remove nobody":                     "'lookupctl status' lists the peers",
		"peer remove --dry-run " + needed.Name(): "--force removes this peer anyway",
		"nsqd undrain nobody:1":                  "'lookupctl nsqd list' lists",
		"nsqd address nobody:1 outside --remove": "'lookupctl nsqd address' lists",
		"nsqd sessions --state nonsense":         "--state takes",
		"log-level nonsense":                     "give debug",
	} {
		eventually(t, func(ctx context.Context) error { // The leader needs a moment to miss the peer that is down.
			out, err := w.shell(ctx, "lookupctl -a "+asked.HTTPAddress()+" "+command)
			if err == nil || !strings.Contains(out, want) || strings.Contains(out, "/v1/") {
				return fmt.Errorf("%s: failed: %t, want %q in:\n%s", command, err != nil, want, out)
			}
			return nil
		})
	}
}

func TestLookupctlNamesAnUntrustedCertificate(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.mustShell("lookupctl secrets init secrets --http 127.0.0.1")
	dir := filepath.Join(w.dir, "secrets")
	c := w.NewCluster(supervisor.ClusterConfig{
		Path: binaries.lookupd, Dir: w.dir, Ports: ports(t, 1),
		Args: []string{"-http-tls-cert=" + dir + "/http.pem", "-http-tls-key=" + dir + "/http-key.pem"},
	})
	must(t, c.Peers[0].Start())
	lookupctl := "lookupctl -a https://" + c.Peers[0].HTTPAddress() + " "
	eventually(t, func(ctx context.Context) error {
		_, err := w.shell(ctx, lookupctl+"topics --ca-file secrets/ca.pem")
		return err
	})
	for _, command := range []string{"topics", "status --wait-voters=3"} {
		out, _ := w.shell(within(t, patience), lookupctl+command) // It fails without the CA.
		mustHaveInOrder(t, out, "lookupctl: the peer's certificate is not trusted", "unknown authority", "--ca-file")
	}
}

// The neighbour announces the HTTP port of another nsqd on its host, as a container without -broadcast-http-port does.
func TestCheckNamesTheNeighbourThatEndsARepair(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.cluster(1, repairFlag)
	o := operator{t, w, c.Peers[0]}
	correct := w.nsqd("correct", c.TCPAddresses()...)
	neighbour := w.startNSQD(supervisor.NSQDConfig{
		Name: "neighbour", Lookupds: c.TCPAddresses(),
		Args: []string{fmt.Sprint("-broadcast-http-port=", correct.ports.HTTP)},
	})
	correct.publish(t, "orders", "early")
	showEverywhere(t, c.Peers, "orders", correct.id())
	o.await(api.PathProducers, neighbour.id())
	o.run("channel create orders billing archive")

	eventually(t, func(ctx context.Context) error {
		out, _ := w.shell(ctx, "lookupctl check -o json -a "+o.p.HTTPAddress()) // The warnings make it fail.
		var check api.Check
		if err := json.Unmarshal([]byte(out), &check); err != nil {
			return err
		}
		for _, rule := range []string{"gaps", "nsqds"} {
			if !slices.ContainsFunc(check.Findings, func(f api.Finding) bool {
				return f.Rule == rule && strings.Contains(f.Next, "-broadcast-address of "+neighbour.id())
			}) {
				return fmt.Errorf("the rule %s does not ask to correct the neighbour: %s", rule, out)
			}
		}
		return nil
	})

	must(t, neighbour.Stop(patience))
	eventually(t, func(context.Context) error {
		topic := correct.stats(t, "orders")[0]
		if len(topic.Channels) != 2 || topic.Channels[0].Depth != 1 || topic.Channels[1].Depth != 1 {
			return fmt.Errorf("not both channels have the message: %+v", topic)
		}
		return nil
	})
}

func TestSetLookupdsPrintsNoSettingsForAnNSQDThatItCannotRead(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.cluster(1)
	n := w.startNSQD(supervisor.NSQDConfig{
		Name: "nsqd", Lookupds: c.TCPAddresses(), Args: []string{"-broadcast-http-port=1"},
	})
	o := operator{t, w, c.Peers[0]}
	o.await(api.PathProducers, n.id())
	o.run("nsqd set-lookupds --dry-run", "cannot read the addresses of 127.0.0.1:1")
	out, err := w.shell(within(t, patience), "lookupctl nsqd set-lookupds -a "+o.p.HTTPAddress())
	if err == nil || strings.Contains(out, o.p.TCPAddress()) {
		t.Errorf("%v:\n%s", err, out)
	}
}
