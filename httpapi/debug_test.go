package httpapi_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/httpapi"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

func TestLargeDebugResponseIsReadInChunks(t *testing.T) {
	const nsqds, topics = 50, 200 // With one channel per topic, the response has 5 MB.
	n := &countedViews{fakeNode: newFakeCluster(t, "a").peers[0]}
	p := serve(t, n.fakeNode, func(c *httpapi.Config) { c.Cluster = n })
	want := map[string]int{"client::": nsqds}
	var names [][2]string
	for i := range topics {
		// These names sort differently as JSON keys and as database keys.
		names = append(names, [2]string{fmt.Sprintf("t%s%d", []string{"", "-", "a"}[i%3], i), "c"})
		want["topic:"+names[i][0]+":"], want["channel:"+names[i][0]+":c"] = nsqds, nsqds
	}
	for i := range nsqds {
		p.producer(uint64(i+1), nsqd(fmt.Sprintf("n%04d", i)), names...)
	}
	n.atView = func(count int) { // This runs between two chunks.
		if count%3 == 0 {
			p.cluster.propose(p.id, registry.Tombstone{Topic: names[count][0], Node: "n0001:4151"})
		}
	}
	a := p.do("GET /debug")
	var got map[string][]struct {
		Hostname string `json:"hostname"`
	}
	if err := json.Unmarshal([]byte(a.body), &got); err != nil || a.status != 200 {
		t.Fatalf("%d, %d bytes: %v", a.status, len(a.body), err)
	}
	if len(got) != len(want) || len(got) != strings.Count(a.body, `":[`) {
		t.Errorf("%d keys, %d written, want %d", len(got), strings.Count(a.body, `":[`), len(want))
	}
	for key, producers := range got {
		if len(producers) != want[key] || producers[7].Hostname != "n0007.local" {
			t.Errorf("%s: %d producers, want %d", key, len(producers), want[key])
		}
	}
	if n.views < len(a.body)>>20 {
		t.Errorf("%d bytes from %d views", len(a.body), n.views)
	}

	n.atView = func(count int) {
		if count == 3 {
			n.broken = errors.New("state is closed")
		}
	}
	n.views = 0
	client := &http.Client{Timeout: testutil.Timeout}
	response, err := client.Get("http://" + p.addr + "/debug")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if part, err := io.ReadAll(response.Body); err == nil {
		t.Errorf("%d bytes look like the whole", len(part))
	} else if isTimeout(err) {
		t.Errorf("want the server to abort the response, got: %v", err)
	}
}

// countedViews is a peer that notes when its state is read.
type countedViews struct {
	*fakeNode
	views  int
	atView func(count int)
	broken error
}

func (n *countedViews) View(fn func(*store.View) error) error {
	if n.atView != nil {
		n.views++
		n.atView(n.views)
	}
	return errors.Join(n.broken, n.fakeNode.View(fn))
}
