// Package monitor has the daemon's background checks of secret files and of nsqds that left the registry. It starts no
// goroutines: the daemon calls each Poll method periodically, and the other methods are safe to call concurrently.
package monitor

import (
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupd/internal/config"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/secrets"
)

// FilePollInterval is how often certificate, key and token files are checked.
const FilePollInterval = time.Second

// Files tracks which secret files cannot be loaded, so that operators find out before the next restart.
type Files struct {
	groups    []config.SecretFiles
	previous  []api.FileError // previous holds the errors of the last poll. Only Poll may access it.
	confirmed atomic.Pointer[[]api.FileError]
	blocked   atomic.Bool
}

// NewFiles returns a monitor that starts with the errors found while parsing cfg.
func NewFiles(cfg *config.Config) *Files {
	f := &Files{groups: cfg.SecretFiles(), previous: cfg.FileErrors}
	f.confirmed.Store(&cfg.FileErrors)
	f.blocked.Store(slices.ContainsFunc(cfg.FileErrors, affectsClients))
	return f
}

// Poll tries to load all files. An error counts only if it occurs twice in a row, because a certificate and its key are
// not replaced atomically.
func (f *Files) Poll() {
	var current, confirmed []api.FileError
	for _, group := range f.groups {
		if !group.Given() {
			continue
		}
		if err := group.Load(); err != nil {
			e := api.FileError{Setting: group.Setting(), Error: err.Error()}
			current = append(current, e)
			if slices.Contains(f.previous, e) {
				confirmed = append(confirmed, e)
			}
		}
	}
	if !slices.ContainsFunc(current, affectsClients) {
		f.blocked.Store(false)
	}
	f.previous = current
	f.confirmed.Store(&confirmed)
}

// Errors returns the files that currently cannot be loaded.
func (f *Files) Errors() []api.FileError { return *f.confirmed.Load() }

// BlocksClients reports whether a file that clients or peers need has been unusable since startup.
func (f *Files) BlocksClients() bool { return f.blocked.Load() }

func affectsClients(e api.FileError) bool { return e.Setting != "admin-token-file" }

// Certificate is the HTTPS server certificate, which is reloaded when its files change.
type Certificate struct {
	log     *slog.Logger
	watch   *secrets.Watch[*secrets.Certificates]
	current atomic.Pointer[secrets.Certificates]
}

// OpenCertificate loads the certificate. If the files are unusable, it uses a placeholder that no client trusts.
func OpenCertificate(files secrets.ServerFiles, log *slog.Logger) (*Certificate, error) {
	load := func() (*secrets.Certificates, error) { return files.Load(time.Now()) }
	first, err := load()
	if first == nil { // The error has already been logged at startup.
		first, err = secrets.Nobody(time.Now())
	}
	if errors.Is(err, secrets.ErrDates) {
		log.Error("clients refuse the HTTPS certificate: replace the file, or check the clock of this host", "err", err)
	} else if err != nil {
		return nil, err
	}
	c := &Certificate{log: log, watch: secrets.NewWatch(first, load)}
	c.current.Store(first)
	return c, nil
}

// Current returns the certificate that was loaded most recently.
func (c *Certificate) Current() *secrets.Certificates { return c.current.Load() }

// Poll reloads the certificate if its files have changed.
func (c *Certificate) Poll() {
	next, changed, err := c.watch.Look()
	if err != nil {
		c.log.Error("cannot load the new HTTPS certificate, keeping the current one: correct the files", "err", err)
	}
	if changed {
		c.current.Store(next)
		c.log.Info("reloaded the HTTPS certificate", "ends", next.Ends().UTC().Format(time.DateTime))
	}
}
