package secretfiles

import (
	"crypto/rand"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/lookupd/lookupd/internal/secrets"
)

// addGossipKeys logs no change. Gossip does so when its keyring has the keys, because a rotation waits for that line.
func (s *Store) addGossipKeys(path string) func() secrets.GossipKeys {
	if path == "" {
		return nil
	}
	unknown := make([]byte, secrets.GossipKeyBytes)
	_, _ = rand.Read(unknown) // It never fails.
	var current atomic.Pointer[secrets.GossipKeys]
	current.Store(&secrets.GossipKeys{unknown})
	load := func(*slog.Logger) result {
		keys, err := secrets.LoadGossipKeys(path)
		if err == nil {
			current.Store(&keys)
		}
		return result{err: err}
	}
	s.add(load, "cannot reload gossip keys, keeping what is in use: correct the file", File{"gossip-key-file", path})
	return func() secrets.GossipKeys { return *current.Load() }
}

// certificates holds the last usable content of a certificate's files.
type certificates struct {
	name string // name is what log messages call them.
	read func(now time.Time) (*secrets.Certificates, error)
	// allowsEarly is true if a certificate may be installed before it is valid without being reported.
	allowsEarly bool
	current     atomic.Pointer[secrets.Certificates]
	hasRead     bool
}

// addCertificates uses fallback until the files are usable.
func (s *Store) addCertificates(
	c *certificates, fallback *secrets.Certificates, files ...File,
) func() *secrets.Certificates {
	c.current.Store(fallback)
	s.add(c.load, "cannot reload "+c.name+", keeping what is in use: correct the files", files...)
	return c.current.Load
}

// load uses certificates whose dates are wrong only at the start, when there are no others.
func (c *certificates) load(log *slog.Logger) result {
	next, err := c.read(time.Now())
	ignoresDates := !c.hasRead && errors.Is(err, secrets.ErrDates)
	isUsable := err == nil || ignoresDates
	c.hasRead = true
	if isUsable && !next.Same(c.current.Load()) {
		c.current.Store(next)
		log.Info("reloaded "+c.name, "ends", next.Ends().UTC().Format(time.DateTime))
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
