package cache

import "testing"

func wantBody(t *testing.T, c *Responses[string], resource string, minIndex uint64, want string) {
	t.Helper()
	// In these tests, the network table is simply the name of the client's network.
	body, _ := c.Get(resource, minIndex, func(network string) (string, error) { return network, nil })
	if string(body) != want {
		t.Errorf("%s at index %d: got %.20q, want %q", resource, minIndex, body, want)
	}
}

func TestOnlyTheNewestIndexIsServed(t *testing.T) {
	var c Responses[string]
	c.Put("a", "", 1, "", []byte("a1"))
	wantBody(t, &c, "a", 1, "a1")
	wantBody(t, &c, "a", 2, "")
	c.Put("b", "", 2, "", []byte("b2"))
	c.Put("b", "", 1, "", []byte("b1"))
	wantBody(t, &c, "a", 1, "")
	wantBody(t, &c, "b", 1, "b2")
}

func TestNetworksDoNotShareResponses(t *testing.T) {
	var c Responses[string]
	c.Put("a", "outside", 1, "outside", []byte("public"))
	c.Put("a", "", 1, "outside", []byte("private"))
	wantBody(t, &c, "a", 1, "public")
}

func TestFullCacheStoresNothingUntilTheNextIndex(t *testing.T) {
	var c Responses[string]
	c.Put("a", "", 1, "", make([]byte, maxBytes-2*entryOverhead))
	c.Put("b", "", 1, "", []byte("b1"))
	wantBody(t, &c, "b", 1, "")
	c.Put("b", "", 2, "", []byte("b2"))
	wantBody(t, &c, "b", 2, "b2")
}
