package membership

import (
	"context"
	"crypto/rand"
	"slices"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/lookupd/lookupd/internal/periodic"
	"github.com/lookupd/lookupd/internal/secrets"
)

// keysInterval is how often the file with the gossip keys is read.
const keysInterval = time.Second

func (g *Gossip) loadKeys(path string) error {
	load := func() (secrets.GossipKeys, error) { return secrets.LoadGossipKeys(path) }
	keys, err := load()
	if err != nil { // a key that nobody else has, until followKeys reads a good one
		keys = secrets.GossipKeys{make([]byte, secrets.GossipKeyBytes)}
		_, _ = rand.Read(keys[0]) // never fails
	}
	g.keyFile = secrets.NewReloader(keys, load)
	g.keys, err = memberlist.NewKeyring(keys, keys[0])
	return err
}

// followKeys uses the keys in the file again whenever they have changed.
func (g *Gossip) followKeys(ctx context.Context) {
	if g.keys == nil {
		return
	}
	periodic.Run(ctx, keysInterval, func(context.Context) {
		changed, err := g.keyFile.Reload()
		if changed {
			err = useKeys(g.keys, g.keyFile.Current())
		}
		if err != nil {
			g.log.Error("cannot load the new gossip keys, keeping the current ones: correct the file", "err", err)
		} else if changed {
			g.log.Info("reloaded gossip keys", "keys", len(g.keyFile.Current()))
		}
	})
}

// useKeys makes a ring hold these keys alone, and encrypt with the first.
func useKeys(ring *memberlist.Keyring, keys secrets.GossipKeys) error {
	for _, key := range keys {
		if err := ring.AddKey(key); err != nil {
			return err
		}
	}
	if err := ring.UseKey(keys[0]); err != nil {
		return err
	}
	before := slices.Clone(ring.GetKeys())
	if len(before) == len(keys) {
		return nil
	}
	// RemoveKey moves what follows a key inside the slice that memberlist reads
	// meanwhile. So all go but the first, each while it is the last, and those
	// that stay come back: a packet lost in between is sent again.
	for _, key := range slices.Backward(before[1:]) {
		if err := ring.RemoveKey(key); err != nil {
			return err
		}
	}
	for _, key := range keys[1:] {
		if err := ring.AddKey(key); err != nil {
			return err
		}
	}
	return nil
}
