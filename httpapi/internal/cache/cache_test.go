package cache

import (
	"bytes"
	"fmt"
	"testing"
)

// In these tests, the network table is simply the name of the client's network.
func networkOf(table string) (string, error) { return table, nil }

func wantEntry(t *testing.T, c *Responses[string], resource, want string, wantIndex uint64) {
	t.Helper()
	body, index := c.Get(resource, networkOf)
	if body == nil {
		body = &Body{}
	}
	if string(body.Plain) != want || index != wantIndex {
		t.Errorf("%s: got %.20q at index %d, want %q at %d", resource, body.Plain, index, want, wantIndex)
	}
}

func TestEachResourceKeepsItsNewestResponse(t *testing.T) {
	var c Responses[string]
	c.Put("a", "", 1, "", &Body{Plain: []byte("a1")})
	c.Put("b", "", 2, "", &Body{Plain: []byte("b2")})
	c.Put("b", "", 1, "", &Body{Plain: []byte("b1")})
	wantEntry(t, &c, "a", "a1", 1)
	wantEntry(t, &c, "b", "b2", 2)
	c.Clear()
	wantEntry(t, &c, "b", "", 0)
}

func TestNetworksDoNotShareResponses(t *testing.T) {
	var c Responses[string]
	c.Put("a", "outside", 1, "outside", &Body{Plain: []byte("public")})
	c.Put("a", "", 1, "outside", &Body{Plain: []byte("private")})
	wantEntry(t, &c, "a", "public", 1)
}

func TestOnlyTheNewestNetworkTableIsUsed(t *testing.T) {
	var c Responses[string]
	c.Put("a", "new", 1, "old", &Body{Plain: []byte("a1")})
	c.Put("b", "new", 2, "new", &Body{Plain: []byte("b2")})
	c.Put("c", "new", 1, "old", &Body{Plain: []byte("c1")})
	wantEntry(t, &c, "a", "", 0)
	wantEntry(t, &c, "b", "b2", 2)
	wantEntry(t, &c, "c", "", 0)
}

func TestFullCacheEvictsOnlyWhatItMust(t *testing.T) {
	const fit, resources = 7, 20
	var c Responses[string]
	body := &Body{Plain: make([]byte, maxBytes/(fit+1))}
	for i := range uint64(3 * resources) {
		resource := fmt.Sprint(i / 3)
		c.Put(resource, "", i, "", body)
		if got, _ := c.Get(resource, networkOf); got == nil || len(c.entries) != min(fit, int(i/3+1)) {
			t.Fatalf("after Put %d: %d entries, the new one among them: %t", i, len(c.entries), got != nil)
		}
	}
	if c.Put("huge", "", 100, "", &Body{Plain: make([]byte, maxBytes)}); len(c.entries) != fit {
		t.Errorf("a response that cannot fit has left %d entries", len(c.entries))
	}
}

func TestFragmentsAreEncodedOncePerNetwork(t *testing.T) {
	var f Fragments
	calls := 0
	for _, network := range []string{"x", "y", "x"} {
		rows := bytes.Fields([]byte("a b a"))
		f.Replace(rows, network, func(row []byte) []byte { calls++; return append([]byte(network), row...) })
		if got, want := string(bytes.Join(rows, nil)), fmt.Sprintf("%[1]sa%[1]sb%[1]sa", network); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	if calls != 4 {
		t.Errorf("%d encodings of two rows in two networks", calls)
	}
}

func TestFragmentsAreBounded(t *testing.T) {
	const fit = 8
	var f Fragments
	fragment := make([]byte, maxFragmentBytes/fit)
	for i := range byte(3 * fit) {
		if f.Replace([][]byte{{i}}, "", func([]byte) []byte { return fragment }); len(f.encoded) > fit {
			t.Fatalf("%d fragments are kept", len(f.encoded))
		}
	}
}
