package main

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/testutil"
	v1 "github.com/lookupd/lookupd/internal/v1"
)

// outagePeer is a daemon that a test can stop early.
type outagePeer struct {
	*daemon
	t    *testing.T
	kill func()
}

func freeAddress(t *testing.T) string {
	t.Helper()
	ports, err := testutil.FreePorts(1)
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("127.0.0.1:%d", ports[0])
}

func startOutagePeer(t *testing.T, dataPath string, flags ...string) outagePeer {
	t.Helper()
	flags = append([]string{"-peer-address=" + freeAddress(t), "-gossip-address=" + freeAddress(t)}, flags...)
	d, err := startDaemon(t, loopbackOptions(t, dataPath, flags...))
	if err != nil {
		t.Fatal(err)
	}
	p := outagePeer{daemon: d, t: t, kill: sync.OnceFunc(func() {
		if err := d.stop(); err != nil {
			t.Error(err)
		}
	})}
	t.Cleanup(p.kill)
	return p
}

// startPair starts a cluster of two, so that stopping the other peer costs the survivor its quorum.
func startPair(t *testing.T, flags ...string) (survivor, other outagePeer) {
	t.Helper()
	seed := freeAddress(t)
	flags = append(flags, "-bootstrap-expect=2", "-join="+seed)
	other = startOutagePeer(t, t.TempDir()+"/data", append(flags, "-node-name=other", "-gossip-address="+seed)...)
	survivor = startOutagePeer(t, t.TempDir()+"/data", flags...)
	testutil.Eventually(t, survivor.node.Serving)
	return survivor, other
}

// connect opens the connection of an nsqd and sends commands on it.
func (p outagePeer) connect(host string, commands ...string) *v1.Conn {
	p.t.Helper()
	conn, err := v1.Dial(p.t.Context(), p.tcp.Addr().String(), testutil.Timeout)
	if err == nil {
		p.t.Cleanup(func() { _ = conn.Close() })
		err = conn.Identify(host, host, "1.3.0", 4150, 4151)
	}
	if err != nil {
		p.t.Fatal(err)
	}
	p.send(conn, commands...)
	return conn
}

func (p outagePeer) send(conn *v1.Conn, commands ...string) {
	p.t.Helper()
	for _, command := range commands {
		if _, err := conn.Call(command + "\n"); err != nil {
			p.t.Fatal(err)
		}
	}
}

// await waits for a response with a status such as "200" or "200 stale". Its body must contain each
// of the words, or lack it if the word begins with a minus.
func (p outagePeer) await(path, status string, words ...string) (header http.Header) {
	p.t.Helper()
	testutil.Eventually(p.t, func() error {
		resp, err := http.Get("http://" + p.http.Addr().String() + path)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		got := fmt.Sprint(resp.StatusCode)
		if header = resp.Header; header.Get(api.HeaderStale) != "" {
			got += " stale"
		}
		ok := got == status
		for _, word := range words {
			word, absent := strings.CutPrefix(word, "-")
			ok = ok && strings.Contains(string(body), word) != absent
		}
		if !ok {
			return fmt.Errorf("%s: %s %s, want %s %v", path, got, body, status, words)
		}
		return err
	})
	return header
}

func TestFallbackFollowsConnectedNSQDs(t *testing.T) {
	t.Parallel()
	p, other := startPair(t, "-on-no-quorum=stale")
	other.connect("elsewhere", "REGISTER orders")
	stops, deletes := p.connect("stops", "REGISTER orders"), p.connect("deletes", "REGISTER orders")
	p.await("/lookup?topic=orders", "200", "elsewhere", "stops", "deletes")

	other.kill()
	p.connect("starts", "REGISTER orders archive", "REGISTER invoices")
	p.send(deletes, "UNREGISTER orders")
	_ = stops.Close()
	header := p.await("/lookup?topic=orders", "200 stale", "elsewhere", "starts", "archive", "-stops", "-deletes")
	longPoll := "wait=1m&index=" + header.Get(api.HeaderIndex)
	for _, path := range []string{
		"/nodes", "/debug", "/v1/nsqds?zone=a", "/v1/nsqds?" + longPoll, "/lookup?topic=orders&" + longPoll,
	} {
		p.await(path, "200 stale", "elsewhere", "starts", "-stops")
	}
	p.await("/topics", "200 stale", "invoices")
	p.await("/lookup?topic=unknown", "404 stale")
	p.await("/lookup?topic=orders&consistency=stale", "200 stale", "stops", "-starts")
	p.await("/lookup?topic=orders&consistency=linearizable", "503")
	p.await("/readyz", "200", "[!]no quorum")

	// A restarted peer without evidence must not claim that there are no nsqds.
	p.kill()
	p = startOutagePeer(t, p.cfg.DataPath, "-on-no-quorum=stale")
	p.await("/lookup?topic=invoices", "503")
	p.connect("starts", "REGISTER invoices mail")
	for _, path := range []string{"/lookup?topic=invoices", "/nodes", "/v1/nsqds"} {
		p.await(path, "200 stale", "starts")
	}
	p.await("/channels?topic=invoices", "200 stale", "mail")
	p.await("/topics", "200 stale", "invoices")
	p.await("/lookup?topic=invoices&network=office", "503")
	p.await("/readyz", "503")

	other = startOutagePeer(t, other.cfg.DataPath, "-join="+p.node.GossipAddr())
	other.await("/lookup?topic=invoices", "200", "starts")
}

func TestOnlyChannelsFallsBackByDefault(t *testing.T) {
	t.Parallel()
	p, other := startPair(t)
	other.kill()
	p.connect("starts", "REGISTER orders archive")
	p.await("/channels?topic=orders", "200 stale", "archive")
	p.await("/lookup?topic=orders", "503")
	p.await("/readyz", "503", "[-]no quorum")
}

func TestChannelsIncludesNamesThatWaitForDiskSpace(t *testing.T) {
	t.Parallel()
	p := startOutagePeer(t, t.TempDir()+"/data", "-min-free-disk=999999GiB")
	p.await("/channels?topic=orders", "200")
	p.connect("starts", "REGISTER orders archive")
	p.await("/channels?topic=orders", "200 stale", "archive")
	p.await("/channels?topic=orders&consistency=linearizable", "200", "-archive")
}
