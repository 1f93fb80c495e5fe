// Package monitor has the daemon's background checks of secret files and of nsqds that left the registry. It starts no
// goroutines: the daemon calls each Poll method periodically, and the other methods are safe to call concurrently.
package monitor

import (
	"errors"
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
	failures  map[string]*secrets.Failure // failures is keyed by setting. Only Poll may access it.
	confirmed atomic.Pointer[[]api.FileError]
	blocked   atomic.Bool
}

// NewFiles returns a monitor that starts with the errors found while parsing cfg.
func NewFiles(cfg *config.Config) *Files {
	f := &Files{failures: map[string]*secrets.Failure{}}
	for _, group := range cfg.SecretFiles() {
		if group.Given() {
			f.groups, f.failures[group.Setting()] = append(f.groups, group), &secrets.Failure{}
		}
	}
	for _, e := range cfg.FileErrors {
		i := slices.IndexFunc(f.groups, func(group config.SecretFiles) bool { return group.Has(e.Setting) })
		f.failures[f.groups[i].Setting()].Observe(errors.New(e.Error))
		f.blocked.CompareAndSwap(false, api.IsNeededForReadiness(e.Setting))
	}
	f.confirmed.Store(&cfg.FileErrors)
	return f
}

// Poll tries to load all files.
func (f *Files) Poll() {
	var confirmed []api.FileError
	stillBlocked := false
	for _, group := range f.groups {
		err, failure := group.Load(), f.failures[group.Setting()]
		if failure.Observe(err); failure.Lasts() {
			confirmed = append(confirmed, group.Describe(err))
		}
		if err != nil && api.IsNeededForReadiness(group.Setting()) {
			stillBlocked = true
		}
	}
	f.blocked.CompareAndSwap(true, stillBlocked)
	f.confirmed.Store(&confirmed)
}

// Errors returns the files that currently cannot be loaded.
func (f *Files) Errors() []api.FileError { return *f.confirmed.Load() }

// BlocksClients reports whether a file that clients or peers need has been unusable since startup.
func (f *Files) BlocksClients() bool { return f.blocked.Load() }
