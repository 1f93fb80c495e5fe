package membership

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/lookupd/lookupd/internal/periodic"
	"github.com/lookupd/lookupd/internal/secrets"
)

// keysInterval is how often the keyring is compared with Config.Keys.
const keysInterval = 250 * time.Millisecond

// followKeys puts the current keys into the keyring whenever they have changed.
func (g *Gossip) followKeys(ctx context.Context) {
	if g.keys == nil {
		return
	}
	periodic.Run(ctx, keysInterval, func(context.Context) {
		keys := g.cfg.Keys()
		if keys.Same(g.keysInRing) {
			return
		}
		g.keysInRing = keys
		if err := useKeys(g.keys, keys); err != nil {
			g.log.Error("cannot use the new gossip keys", "err", err)
			return
		}
		g.log.Info("reloaded gossip keys", "keys", len(keys))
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
