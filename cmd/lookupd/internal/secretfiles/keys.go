package secretfiles

import (
	"context"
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
	// isPeer is true for the peer certificate. It may be installed before it is valid without being reported.
	isPeer bool

	file     File // file is that of the certificate itself.
	fallback *secrets.Certificates
	current  atomic.Pointer[secrets.Certificates]
	hasRead  bool // Only load may access hasRead.
	// Only warn may access these.
	warning  string
	warnedAt time.Time
}

// addCertificates uses fallback until the files are usable.
func (s *Store) addCertificates(
	c *certificates, fallback *secrets.Certificates, files ...File,
) func() *secrets.Certificates {
	c.file, c.fallback = files[0], fallback
	c.current.Store(fallback)
	s.certificates = append(s.certificates, c)
	s.add(c.load, "cannot reload "+c.name+", keeping what is in use: correct the files", files...)
	return c.current.Load
}

// load uses certificates whose dates are wrong only if there are no better ones. The peer certificate is replaced by
// such a one only at the start, because the open connections of peers may outlive the one in use.
func (c *certificates) load(log *slog.Logger) result {
	now, current := time.Now(), c.current.Load()
	next, err := c.read(now)
	hasValid := current != c.fallback && now.Before(current.Ends())
	ignoresDates := errors.Is(err, secrets.ErrDates) && (!c.hasRead || !c.isPeer && !hasValid)
	c.hasRead = true
	if (err == nil || ignoresDates) && !next.Same(current) {
		c.current.Store(next)
		log.Info("reloaded "+c.name, "ends", next.Ends().UTC().Format(time.DateTime))
	}
	return result{
		err: err, isPending: c.isPeer && errors.Is(err, secrets.ErrNotYetValid),
		usesWrongDates: errors.Is(err, secrets.ErrDates) && next.Same(c.current.Load()),
	}
}

// warnInterval is how often the same warning about a certificate is repeated.
const warnInterval = 24 * time.Hour

// warn logs that the certificate in use is outside its dates, or will be soon.
func (c *certificates) warn(log *slog.Logger) {
	now, current := time.Now(), c.current.Load()
	if current == c.fallback {
		return
	}
	warning := current.Warning(now)
	if warning == "" || warning == c.warning && now.Sub(c.warnedAt) < warnInterval {
		return
	}
	level := slog.LevelWarn
	if now.Before(current.Own().Leaf.NotBefore) || now.After(current.Ends()) {
		level = slog.LevelError
	}
	log.Log(context.Background(), level, warning, "ends", current.Ends(), "file", c.file.Path)
	c.warning, c.warnedAt = warning, now
}

// Presented is a certificate that the peer shows to others.
type Presented struct {
	File
	// Certificates is nil until the files have been usable once.
	Certificates *secrets.Certificates
}

// Presented lists each configured certificate.
func (s *Store) Presented() []Presented {
	all := make([]Presented, len(s.certificates))
	for i, c := range s.certificates {
		all[i].File = c.file
		if current := c.current.Load(); current != c.fallback {
			all[i].Certificates = current
		}
	}
	return all
}
