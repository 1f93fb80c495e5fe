package secretfiles

import (
	"crypto/rand"
	"crypto/tls"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/lookupd/lookupd/internal/secrets"
)

// gossipKeys holds the last usable content of the gossip key file.
type gossipKeys struct {
	path string
	keys atomic.Pointer[secrets.GossipKeys]
}

func (s *Store) addGossipKeys(path string) func() secrets.GossipKeys {
	if path == "" {
		return nil
	}
	unknown := make([]byte, secrets.GossipKeyBytes)
	_, _ = rand.Read(unknown) // It never fails.
	g := &gossipKeys{path: path}
	g.keys.Store(&secrets.GossipKeys{unknown})
	s.add(g, "cannot load the new gossip keys, keeping the current ones: correct the file",
		File{"gossip-key-file", path})
	return func() secrets.GossipKeys { return *g.keys.Load() }
}

// load logs nothing. Gossip logs the change when its keyring has the keys, because a rotation waits for that line.
func (g *gossipKeys) load(*slog.Logger) result {
	keys, err := secrets.LoadGossipKeys(g.path)
	if err == nil {
		g.keys.Store(&keys)
	}
	return result{err: err}
}

// certificates holds the last usable content of a certificate's files.
type certificates struct {
	read     func(now time.Time) (*secrets.Certificates, error)
	reloaded string // reloaded is the log message for a change.
	// allowsEarly is true if a certificate may be installed before it is valid without being reported.
	allowsEarly bool
	current     atomic.Pointer[secrets.Certificates]
	hasRead     bool
}

func (s *Store) addPeer(files secrets.Files, placeholder *secrets.Certificates) func() *secrets.Certificates {
	if !files.Given() {
		return nil
	}
	c := &certificates{
		read: files.Load, reloaded: "reloaded peer certificates, reconnecting to peers", allowsEarly: true,
	}
	c.current.Store(placeholder)
	s.add(c, "cannot load the new peer certificates, keeping the current ones: correct the files",
		File{"peer-tls-cert", files.Certificate}, File{"peer-tls-key", files.Key},
		File{"peer-tls-root-ca-file", files.Authorities})
	s.expiry.path = files.Certificate
	return c.current.Load
}

func (s *Store) addHTTPS(files secrets.ServerFiles, placeholder *secrets.Certificates) func() *secrets.Certificates {
	if !files.Given() {
		return nil
	}
	c := &certificates{read: files.Load, reloaded: "reloaded the HTTPS certificate"}
	c.current.Store(placeholder)
	s.add(c, "cannot load the new HTTPS certificate, keeping the current one: correct the files",
		File{"http-tls-cert", files.Certificate}, File{"http-tls-key", files.Key})
	return c.current.Load
}

func (s *Store) addNSQDClient(files secrets.ClientFiles) func() *tls.Certificate {
	if !files.Given() {
		return nil
	}
	c := &certificates{read: files.Load, reloaded: "reloaded the client certificate for nsqds"}
	c.current.Store(&secrets.Certificates{}) // A TLS client with an empty certificate sends none.
	s.add(c, "cannot load the new client certificate for nsqds, keeping the current one: correct the files",
		File{"http-client-tls-cert", files.Certificate}, File{"http-client-tls-key", files.Key})
	return func() *tls.Certificate { return new(c.current.Load().Own()) }
}

// load uses certificates whose dates are wrong only at the start, when there are no others.
func (c *certificates) load(log *slog.Logger) result {
	next, err := c.read(time.Now())
	isUsable := err == nil || !c.hasRead && errors.Is(err, secrets.ErrDates)
	c.hasRead = true
	if isUsable && !next.Same(c.current.Load()) {
		c.current.Store(next)
		log.Info(c.reloaded, "ends", next.Ends().UTC().Format(time.DateTime))
	}
	return result{err: err, isPending: c.allowsEarly && errors.Is(err, secrets.ErrNotYetValid)}
}

// warnInterval is how often the same warning about the peer certificate is repeated.
const warnInterval = 24 * time.Hour

// expiryWarner logs that the peer certificate in use is outside its dates, or will be soon.
type expiryWarner struct {
	path     string
	last     string
	warnedAt time.Time
}

func (w *expiryWarner) poll(log *slog.Logger, current *secrets.Certificates) {
	now := time.Now()
	warning := current.Warning(now)
	isRepetition := warning == w.last && now.Sub(w.warnedAt) < warnInterval
	if warning != "" && !isRepetition {
		log.Warn(warning, "ends", current.Ends(), "file", w.path)
		w.last, w.warnedAt = warning, now
	}
}
