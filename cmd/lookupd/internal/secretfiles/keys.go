package secretfiles

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/lookupd/lookupd/internal/files"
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

	files    []File // The first is that of the certificate itself.
	fallback *secrets.Certificates
	current  atomic.Pointer[secrets.Certificates]
	// Only load may access these. verified is what the files held at verifiedAt, when they were last found usable.
	hasRead    bool
	verified   string
	verifiedAt time.Time
	// Only warn may access these.
	warning  string
	warnedAt time.Time
}

// addCertificates uses fallback until the files are usable.
func (s *Store) addCertificates(
	c *certificates, fallback *secrets.Certificates, files ...File,
) func() *secrets.Certificates {
	c.files, c.fallback = files, fallback
	c.current.Store(fallback)
	s.certificates = append(s.certificates, c)
	s.add(c.load, "cannot reload "+c.name+", keeping what is in use: correct the files", files...)
	return c.current.Load
}

// load uses certificates whose dates are wrong only if there are no better ones. The peer certificate is replaced by
// such a one only at the start, because the open connections of peers may outlive the one in use.
func (c *certificates) load(log *slog.Logger) result {
	now, current := time.Now(), c.current.Load()
	// Verifying signatures at every poll would be most of what reloading costs.
	content, age := readAll(c.files), now.Round(0).Sub(c.verifiedAt)
	isVerified := content != "" && content == c.verified && age >= 0 && age < reverifyInterval
	if isVerified && now.Before(current.Ends()) {
		return result{}
	}
	next, err := c.read(now)
	c.verified = ""
	if err == nil {
		c.verified, c.verifiedAt = content, now.Round(0)
	}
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

// reverifyInterval is how often certificates are verified although their files have not changed.
const reverifyInterval = time.Minute

// readAll returns the owner, mode and hash of each file as one text, or "" if any cannot be read.
func readAll(all []File) string {
	var description []byte
	for _, file := range all {
		text, info, err := files.ReadRegular(file.Path)
		if err != nil {
			return ""
		}
		owner := info.Sys().(*syscall.Stat_t).Uid
		description = fmt.Appendf(description, "%d %d %x\n", owner, info.Mode(), sha256.Sum256(text))
	}
	return string(description)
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
	log.Log(context.Background(), level, warning, "ends", current.Ends(), "file", c.files[0].Path)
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
		all[i].File = c.files[0]
		if current := c.current.Load(); current != c.fallback {
			all[i].Certificates = current
		}
	}
	return all
}
