package config

import (
	"context"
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

	"github.com/lookupd/lookupd/cmd/lookupd/internal/secretfiles"
	"github.com/lookupd/lookupd/internal/files"
	"github.com/lookupd/lookupd/internal/netstack"
	"github.com/lookupd/lookupd/internal/secrets"
	"github.com/lookupd/lookupd/store/datadir"
)

const (
	// settledReads is the number of reads in a row that must agree before the -config file is judged. They span a
	// second, because a file that is rewritten in place is incomplete for a moment.
	settledReads = 3
	// While Preflight passes, it runs at every third poll, and makes its test write at every twelfth. A peer thus
	// notices a problem within 2 s, or within 6 s if only the disk or a port shows it.
	quickPolls, fullPolls = 3, 12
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

// Rehearsal finds out whether the peer would start and serve again, by parsing the settings and calling Preflight as a
// start does. It follows the -config file, and assumes that the flags and the environment stay the same. Only Poll does
// I/O, and it must not run concurrently with itself.
type Rehearsal struct {
	running     *Config
	stack       netstack.Stack
	program     program
	credentials string // credentials is the directory that systemd fills anew for each start, or "".

	// Only Poll may access these.
	seen, judged fileVersion
	reads        int // reads counts how often in a row the file was as in seen.
	verdict      nextStart
	polls        int

	next atomic.Pointer[nextStart]
}

// nextStart describes what a restart would find.
type nextStart struct {
	problem   string  // problem says why the settings are invalid.
	config    *Config // config is that of the running peer, unless the file has other valid settings.
	files     *secretfiles.Store
	preflight error
}

// NewRehearsal returns a Rehearsal for a peer that runs with cfg. command is the name by which it was started.
func NewRehearsal(cfg *Config, stack netstack.Stack, command string) *Rehearsal {
	r := &Rehearsal{
		running: cfg, stack: stack, program: findProgram(command), judged: cfg.input.file,
		verdict: nextStart{config: cfg, files: cfg.Secrets},
	}
	for _, entry := range cfg.input.environ {
		if dir, ok := strings.CutPrefix(entry, "CREDENTIALS_DIRECTORY="); ok {
			r.credentials = dir
		}
	}
	r.next.Store(new(r.verdict))
	return r
}

// Poll rehearses the restart of the peer that has dir open. Call it once per secretfiles.PollInterval.
func (r *Rehearsal) Poll(ctx context.Context, dir *datadir.Dir) {
	r.followConfigFile()
	last, next := r.next.Load(), r.verdict
	if next.problem != "" && r.program.isReplaced() { // Another release may have other settings.
		next.problem = ""
	}
	if next.files != r.running.Secrets {
		next.files.Poll(ctx, slog.New(slog.DiscardHandler))
	}
	r.polls++
	isNew := next.config != last.config
	next.preflight = last.preflight
	if isNew || r.polls%quickPolls == 0 {
		isFull := isNew || last.preflight != nil || r.polls%fullPolls == 0
		next.preflight = next.config.Preflight(r.stack, &Running{Config: r.running, Dir: dir, Quick: !isFull})
	}
	r.next.Store(&next)
}

// followConfigFile reads the -config file again, and parses it if it has changed.
func (r *Rehearsal) followConfigFile() {
	// A pipe has no content until its writer runs again, and a credential is a copy that the next start will not read.
	if !r.running.input.isRegularFile || r.isCredential(r.running.configFile) {
		return
	}
	text, info, err := files.ReadRegular(r.running.configFile)
	if version := versionOf(text, err); version != r.seen {
		r.seen, r.reads = version, 0
	}
	if r.reads++; r.reads >= settledReads && r.seen != r.judged {
		r.judged = r.seen
		r.verdict = r.judge(text, info, err)
	}
}

// judge parses the result of a read as a start would.
func (r *Rehearsal) judge(text []byte, info fs.FileInfo, readErr error) nextStart {
	running := r.running
	next := nextStart{config: running, files: running.Secrets}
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
	default:
		next.config = cfg
		if cfg.secretPaths != running.secretPaths {
			next.files = cfg.Secrets
		}
	}
	return next
}

// Files returns the certificate, key and token files that a restart would load. Their values are not in use.
func (r *Rehearsal) Files() *secretfiles.Store { return r.next.Load().files }

// PreflightErr returns the latest result of Preflight.
func (r *Rehearsal) PreflightErr() error { return r.next.Load().preflight }

// Problem says why the peer would not serve after a restart, or returns "". It quotes nothing from the -config file.
func (r *Rehearsal) Problem() string {
	next, inUse := r.next.Load(), r.running.Secrets
	if next.problem != "" {
		return next.problem
	}
	if f, ok := errors.AsType[fault](next.preflight); ok {
		return f.summary
	}
	if next.preflight != nil {
		return next.preflight.Error()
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
