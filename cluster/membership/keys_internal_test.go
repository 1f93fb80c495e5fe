package membership

import (
	"bytes"
	"log/slog"
	"slices"
	"testing"

	"github.com/hashicorp/memberlist"

	"github.com/lookupd/lookupd/internal/secrets"
	"github.com/lookupd/lookupd/internal/secrets/secretstest"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

func TestOnlyPeersWithTheSameKeyExchangeMembers(t *testing.T) {
	t.Parallel()
	open := func(id registry.NodeID, keys func() secrets.GossipKeys) *Gossip {
		g, err := Open(Config{
			Address: testutil.FreeAddress(t), Keys: keys, Book: &AddressBook{},
			Self:   func() Member { return Member{ID: id, Address: "127.0.0.1:4162"} },
			Logger: slog.New(slog.DiscardHandler),
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = g.Disconnect() })
		return g
	}
	key, other := secretstest.Keys(secretstest.GossipKey()), secretstest.Keys(secretstest.GossipKey())
	for name, test := range map[string]struct {
		seed, caller func() secrets.GossipKeys
		want         bool
	}{
		"the same key": {key, key, true},
		"another key":  {key, other, false},
		"no key":       {key, nil, false},
	} {
		seed, caller := open("a-00000001", test.seed), open("b-00000002", test.caller)
		if _, err := caller.list.Load().Join([]string{seed.Addr()}); (err == nil) != test.want {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestKeyringHasExactlyTheKeysOfTheFile(t *testing.T) {
	t.Parallel()
	key := func(b byte) []byte { return bytes.Repeat([]byte{b}, secrets.GossipKeyBytes) }
	ring, err := memberlist.NewKeyring(nil, key(1))
	if err != nil {
		t.Fatal(err)
	}
	for _, keys := range []secrets.GossipKeys{{key(1), key(2)}, {key(2), key(1)}, {key(2), key(3)}, {key(2)}} {
		if err := useKeys(ring, keys); err != nil || !slices.EqualFunc(ring.GetKeys(), keys, bytes.Equal) {
			t.Errorf("got %x, %v; want %x", ring.GetKeys(), err, keys)
		}
	}
}
