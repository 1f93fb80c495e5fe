package cluster_test

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/secrets"
	"github.com/lookupd/lookupd/internal/secrets/secretstest"
	"github.com/lookupd/lookupd/internal/testutil"
)

// sealed is a gossip packet as memberlist encrypts it: version, nonce, AES-GCM
// over the message and, as what goes with it, the label.
func sealed(t *testing.T, key, label string, message []byte) []byte {
	t.Helper()
	raw, err := base64.StdEncoding.DecodeString(strings.TrimSpace(key))
	if err != nil {
		t.Fatal(err)
	}
	block, err := aes.NewCipher(raw)
	if err != nil {
		t.Fatal(err)
	}
	gcm, err := cipher.NewGCM(block)
	if err != nil {
		t.Fatal(err)
	}
	nonce := make([]byte, gcm.NonceSize())
	_, _ = rand.Read(nonce) // never fails
	return gcm.Seal(append([]byte{1}, nonce...), nonce, message, []byte(label))
}

// labelled puts a label before a packet.
func labelled(label string, packet []byte) []byte {
	const hasLabel = 244
	return append(append([]byte{hasLabel, byte(len(label))}, label...), packet...)
}

// TestGossipNeedsTheKey: who does not have it is not seen, whatever is sent.
func TestGossipNeedsTheKey(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		const expect = 9
		key, other := secretstest.GossipKey(), secretstest.GossipKey()
		var log lockedBuffer
		p := startPeer(t, nw, "a", func(c *cluster.Config) {
			c.BootstrapExpect, c.GossipKeys = expect, secretstest.Keys(key)
			c.Logger = slog.New(slog.NewTextHandler(&log, nil))
		})
		stranger := func(name string) []byte {
			id := name + "-00000001"
			return alive(id+".1", meta(id, expect), 9, version)
		}
		good := sealed(t, key, "", stranger("good"))
		wantOnlyGood := func(after string) {
			t.Helper()
			sendUDP(t, p, sealed(t, key, "", stranger("good")))
			time.Sleep(time.Second) // The peer plans its join twice a second.
			if s := p.status(); !strings.Contains(s.Sentence, "found 2 of 9 expected peers: a, good") {
				t.Errorf("%s: %s", after, s.Sentence)
			}
		}
		for name, packets := range map[string][][]byte{
			"G1 plain, with a key set": {stranger("plain"), compressed(stranger("plain"))},
			"G2 another key":           {sealed(t, other, "", stranger("foreign"))},
			"G2 another label": {
				labelled("x", sealed(t, key, "x", stranger("labelled"))), labelled("x", stranger("labelled")),
			},
			"G2 a label that is not sealed":  {labelled("x", sealed(t, key, "", stranger("labelled")))},
			"G2 altered":                     {append(good[:len(good)-1:len(good)-1], good[len(good)-1]^1)},
			"G2 cut":                         {good[:20], good[:1], good[:len(good)-1]},
			"G2 the right one, sent 3 times": {good, good, good}, // seen by all rows: it is behind each
		} {
			sendUDP(t, p, packets...)
			wantOnlyGood(name)
		}
		node := packMap("Name", "plain-00000001.1", "Addr", []byte{127, 0, 0, 1}, "Port", 9,
			"Meta", []byte(meta("plain-00000001", expect)), "Incarnation", 1, "State", 0, "Vsn", version)
		sendTCP(t, p, append(pack(pushPullMsg, "Nodes", 1, "UserStateLen", 0, "Join", true), node...))
		wantOnlyGood("G1 plain over TCP")
		testutil.Eventually(t, func() error {
			sendUDP(t, p, sealed(t, other, "", stranger("foreign"))) // The log may have dropped the earlier line.
			if !strings.Contains(log.String(), "Decrypt packet failed") {
				return errors.New(log.String())
			}
			return nil
		})
		if strings.Contains(log.String(), strings.TrimSpace(key)) {
			t.Errorf("the key is in the log: %.2000s", log.String())
		}
	})
}

// TestGossipKeyRotation replaces the key of three peers while they run.
func TestGossipKeyRotation(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		before, after := secretstest.GossipKey(), secretstest.GossipKey()
		var logs []*lockedBuffer
		var inUse []*atomic.Value
		peers := startCluster(t, nw, 3, func(c *cluster.Config) {
			keys := new(atomic.Value)
			keys.Store(secretstest.Keys(before)())
			inUse, logs = append(inUse, keys), append(logs, new(lockedBuffer))
			c.GossipKeys = func() secrets.GossipKeys { return keys.Load().(secrets.GossipKeys) }
			c.Logger = slog.New(slog.NewTextHandler(logs[len(logs)-1], &slog.HandlerOptions{Level: slog.LevelDebug}))
		})
		for step, keys := range [][]string{{before, after}, {after, before}, {after}} {
			for i := range inUse {
				inUse[i].Store(secretstest.Keys(keys...)())
				testutil.Eventually(t, func() error {
					if n := strings.Count(logs[i].String(), "reloaded gossip keys"); n != step+1 {
						return fmt.Errorf("%d times", n)
					}
					return nil
				})
			}
		}
		// One more peer finds the others with the new key, and with the old one not.
		late := func(name, key string) *testPeer {
			return startPeer(t, nw, name, func(c *cluster.Config) {
				c.Join, c.GossipKeys = []string{peers[0].GossipAddr()}, secretstest.Keys(key)
			})
		}
		outside := late("outside", before)
		late("inside", after).waitReady()
		time.Sleep(5 * time.Second) // The other peer keeps trying.
		if s := outside.status(); outside.ClusterID() != "" || !strings.Contains(s.Sentence, "Starting") {
			t.Errorf("with the old key: %s", s.Sentence)
		}
		for i, log := range logs {
			if text := log.String(); strings.Contains(text, "gossip lost a peer") {
				t.Errorf("p%d lost a peer: %s", i+1, text)
			}
		}
	})
}

// issuedBy returns a new peer certificate that trusts only its own CA.
func issuedBy(t *testing.T, ca *secretstest.Authority) func() *secrets.Certificates {
	t.Helper()
	return secretstest.Follow(secretstest.Write(t, t.TempDir(), ca.Issue(t), secretstest.PEM(ca)))
}

// TestSecureCluster: everything between three peers, with certificates.
func TestSecureCluster(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		authority := secretstest.NewAuthority(t)
		peers := startCluster(t, nw, 3, func(c *cluster.Config) {
			c.Certificates = issuedBy(t, authority)
		})
		stranger := startPeer(t, nw, "stranger", func(c *cluster.Config) { c.Join = []string{peers[0].GossipAddr()} })
		foreign := secretstest.NewAuthority(t)
		foreigner := startPeer(t, nw, "foreigner", func(c *cluster.Config) {
			c.Join = []string{peers[0].GossipAddr()}
			c.Certificates = issuedBy(t, foreign)
		})
		late := startPeer(t, nw, "late", func(c *cluster.Config) {
			c.Join = []string{peers[0].GossipAddr()}
			c.Certificates = issuedBy(t, authority)
		})
		late.waitReady()
		time.Sleep(5 * time.Second) // The other two keep trying.
		for _, p := range []*testPeer{stranger, foreigner} {
			if p.ClusterID() != "" {
				t.Errorf("%s is in the cluster", p.cfg.Name)
			}
		}
		for _, s := range late.status().Peers {
			if s.Health == api.HealthOK && (s.Name == stranger.cfg.Name || s.Name == foreigner.cfg.Name) {
				t.Errorf("%s answers calls", s.Name)
			}
		}
	})
}

// Both sides name the cause, because a peer with the wrong certificate otherwise looks like one that is down.
func TestStatusExplainsAFailedTLSHandshake(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		authority, foreign := secretstest.NewAuthority(t), secretstest.NewAuthority(t)
		peers := startCluster(t, nw, 3, func(c *cluster.Config) {
			c.Certificates = issuedBy(t, authority)
			fixedPorts(c)
		})
		good, bad := peers[0], peers[2]
		for _, test := range []struct {
			files         secrets.Files
			atGood, atBad string
		}{
			{
				secretstest.Write(t, t.TempDir(), foreign.Issue(t), secretstest.PEM(foreign)),
				"unknown authority", "unknown authority",
			},
			{
				secretstest.Write(t, t.TempDir(), foreign.Issue(t), secretstest.PEM(foreign, authority)),
				"unknown authority", "rejected this peer's certificate",
			},
			{secrets.Files{}, "does not complete the handshake", "this peer has no certificates"},
		} {
			bad.stop()
			bad.cfg.Certificates = secretstest.Follow(test.files)
			bad.start()
			testutil.Eventually(t, func() error {
				atGood, atBad := good.status().Peers[2].Error, bad.status().Peers[0].TLSError
				if !strings.Contains(atGood, test.atGood) || !strings.Contains(atBad, test.atBad) {
					return fmt.Errorf("got %q and %q, want %q and %q", atGood, atBad, test.atGood, test.atBad)
				}
				return nil
			})
		}
		bad.stop()
		testutil.Eventually(t, func() error {
			if p := good.status().Peers[2]; p.TLSError != "" {
				return fmt.Errorf("a stopped peer has the TLS error %q", p.TLSError)
			}
			return nil
		})
	})
}

func TestNewPeerExplainsAWrongGossipKey(t *testing.T) {
	t.Parallel()
	withOwnKey := func(c *cluster.Config) { c.GossipKeys = secretstest.Keys(secretstest.GossipKey()) }
	withoutKey := func(*cluster.Config) {}
	for name, test := range map[string]struct{ member, joiner func(*cluster.Config) }{
		"different keys":            {withOwnKey, withOwnKey},
		"only the member has one":   {withOwnKey, withoutKey},
		"only the new peer has one": {withoutKey, withOwnKey},
	} {
		runInBubble(t, name, func(t *testing.T, nw *memnet.Network) {
			member := startPeer(t, nw, "a", test.member)
			startPeer(t, nw, "b", func(c *cluster.Config) {
				test.joiner(c)
				c.Join = []string{member.GossipAddr()}
			}).waitsFor("all peers need the same -gossip-key-file")
		})
	}
}
