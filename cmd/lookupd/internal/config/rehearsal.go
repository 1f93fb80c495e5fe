package config

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupd/internal/secretfiles"
	"github.com/lookupd/lookupd/internal/files"
	"github.com/lookupd/lookupd/internal/secrets"
)

const (
	// settledReads is the number of reads in a row that must agree before the -config file is judged. They span a
	// second, because a file that is rewritten in place is incomplete for a moment.
	settledReads = 3
	// hungAfter is how long a poll may take before the next start is expected to hang too.
	hungAfter = 10 * time.Second
)

// input is what Parse has read.
type input struct {
	args, environ []string
	file          fileVersion
	isRegularFile bool
}

// fileVersion identifies the result of one read of the -config file.
type fileVersion struct {
	sum [sha256.Size]byte
	err string
}

func versionOf(text []byte, err error) fileVersion {
	if err != nil {
		return fileVersion{err: err.Error()}
	}
	return fileVersion{sum: sha256.Sum256(text)}
}

// fault is an error in the settings, with a summary that anybody may read. The error itself may quote the file, which
// can contain a secret or be no configuration file at all.
type fault struct {
	error
	summary string
}

func (f fault) Unwrap() error { return f.error }

// Rehearsal finds out whether the peer would start and serve again. It follows the -config file, and assumes that the
// flags and the environment stay the same. Only Poll does I/O, and it must not run concurrently with itself.
type Rehearsal struct {
	running     *Config
	program     program
	credentials string // credentials is the directory that systemd fills anew for each start, or "".

	// Only Poll may access these.
	seen, judged fileVersion
	reads        int // reads counts how often in a row the file was as in seen.
	verdict      nextStart

	next      atomic.Pointer[nextStart]
	pollBegan atomic.Pointer[time.Time] // pollBegan is nil between polls.
}

// nextStart describes the settings that a restart would find.
type nextStart struct {
	problem string // problem says why they are invalid.
	files   *secretfiles.Store
}

// NewRehearsal returns a Rehearsal for a peer that runs with cfg. command is the name by which it was started.
func NewRehearsal(cfg *Config, command string) *Rehearsal {
	r := &Rehearsal{
		running: cfg, program: findProgram(command), judged: cfg.input.file, verdict: nextStart{files: cfg.Secrets},
	}
	for _, entry := range cfg.input.environ {
		if dir, ok := strings.CutPrefix(entry, "CREDENTIALS_DIRECTORY="); ok {
			r.credentials = dir
		}
	}
	r.next.Store(new(r.verdict))
	return r
}

// Poll reads the -config file again, and parses it if it has changed. Call it once per secretfiles.PollInterval.
func (r *Rehearsal) Poll() {
	// A pipe has no content until its writer runs again, and a credential is a copy that the next start will not read.
	if !r.running.input.isRegularFile || r.isCredential(r.running.configFile) {
		return
	}
	r.pollBegan.Store(new(time.Now()))
	defer r.pollBegan.Store(nil)
	text, info, err := files.ReadRegular(r.running.configFile)
	if version := versionOf(text, err); version != r.seen {
		r.seen, r.reads = version, 0
	}
	if r.reads++; r.reads >= settledReads && r.seen != r.judged {
		r.judged = r.seen
		r.verdict = r.judge(text, info, err)
	}
	next := r.verdict
	if next.problem != "" && r.program.isReplaced() { // Another release may have other settings.
		next.problem = ""
	}
	if next.files != r.running.Secrets {
		next.files.Poll(slog.New(slog.DiscardHandler))
	}
	r.next.Store(&next)
}

// judge parses the result of a read as a start would.
func (r *Rehearsal) judge(text []byte, info fs.FileInfo, readErr error) nextStart {
	running := r.running
	next := nextStart{files: running.Secrets}
	if r.seen == running.input.file || errors.Is(readErr, files.ErrNotRegular) {
		return next
	}
	cfg, err := parse(running.input.args, running.input.environ, func(string) ([]byte, fs.FileInfo, error) {
		return text, info, readErr
	})
	switch {
	case readErr != nil:
		next.problem = fmt.Sprintf("-config %s cannot be read: %v", running.configFile, files.Reason(readErr))
	case err != nil && !errors.Is(err, ErrFiles): // The secret files are judged at each poll.
		next.problem = "-config " + running.configFile + " is invalid"
		if f, ok := errors.AsType[fault](err); ok {
			next.problem += ": " + f.summary
		}
	case cfg.secretPaths != running.secretPaths:
		next.files = cfg.Secrets
	}
	return next
}

// Files returns the certificate, key and token files that a restart would load. Their values are not in use.
func (r *Rehearsal) Files() *secretfiles.Store { return r.next.Load().files }

// Problem says why the peer would not serve after a restart, or returns "". It quotes nothing from the -config file.
func (r *Rehearsal) Problem() string {
	next, inUse := r.next.Load(), r.running.Secrets
	if began := r.pollBegan.Load(); began != nil && time.Since(*began) > hungAfter {
		return fmt.Sprintf("reading -config %s, or a file that it names, hangs", r.running.configFile)
	}
	if next.problem != "" {
		return next.problem
	}
	for _, state := range inUse.RestartErrors(next.files) {
		e := state.FileError()
		if inUse.Has(state.Files) {
			return e.String()
		}
		// A credential that is new in the unit appears only at the next start.
		if !errors.Is(state.Err, fs.ErrNotExist) || !r.isCredential(secrets.PathOf(state.Err)) {
			// The error has the path, where somebody may have written the token itself.
			return fmt.Sprintf("-config %s now names an unusable file for -%s", r.running.configFile, e.Setting)
		}
	}
	return ""
}

func (r *Rehearsal) isCredential(path string) bool {
	return r.credentials != "" && filepath.Dir(path) == filepath.Clean(r.credentials)
}

// program has the paths that led to this process's executable at its start, each with the file that it named then.
type program []programPath

type programPath struct {
	path string
	info fs.FileInfo
}

// findProgram keeps the symbolic links in command, because an upgrade may change only one of those.
func findProgram(command string) (p program) {
	started, _ := exec.LookPath(command)
	resolved, _ := os.Executable()
	for _, path := range []string{started, resolved} {
		if info, err := os.Stat(path); err == nil {
			p = append(p, programPath{path, info})
		}
	}
	return p
}

// isReplaced reports whether the next start would run another executable, as after an upgrade or a rollback.
func (p program) isReplaced() bool {
	return slices.ContainsFunc(p, func(then programPath) bool {
		now, err := os.Stat(then.path)
		return err != nil || !os.SameFile(then.info, now)
	})
}
