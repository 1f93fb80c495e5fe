// Package secretfiles owns the certificate, key and token files of a peer. It loads them at the start, reloads them and
// reports their state. Every other part of the daemon gets the current values from it and reads none of the files, so
// the report describes what is in use.
//
// Each group of files is read apart and with a deadline, so that one on a hung mount delays no other. LogStart, Run and
// Poll must not run concurrently. Everything else may.
package secretfiles

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/periodic"
	"github.com/lookupd/lookupd/internal/secrets"
)

// PollInterval is how often the files are read. A revocation takes two reads, and must take effect within a second.
const PollInterval = 500 * time.Millisecond

// lastingFailures is the number of failed reads in a row from which a file is reported. They span a second, because a
// certificate and its key are not replaced atomically.
const lastingFailures = 3

// Paths names the files. An empty path means that its flag is not set.
type Paths struct {
	AdminTokens, LookupTokens, WriteTokens string
	GossipKeys                             string
	Peer                                   secrets.Files
	HTTPS                                  secrets.ServerFiles
	NSQDClient                             secrets.ClientFiles
}

// Store holds the content of the files. Each function returns the value that is in use, and is nil if its files are not
// configured. Until files have been usable once, the value lets nobody in.
type Store struct {
	AdminTokens, LookupTokens, WriteTokens func() []secrets.Token
	GossipKeys                             func() secrets.GossipKeys
	Peer, HTTPS, NSQDClient                func() *secrets.Certificates

	groups       []*group
	certificates []*certificates
}

// File is a path with the flag that names it.
type File struct{ Setting, Path string }

// State describes a group of files that are loaded together, such as a certificate and its key.
type State struct {
	// Files lists the files in the order in which they are read.
	Files []File
	// Err says why the files cannot be loaded. It is nil if they can, and during a brief failure.
	Err error
	// NeverLoaded is true if the files have been unusable since the start. Certificates whose dates alone are wrong are
	// used if there are no others, because the clock may be at fault.
	NeverLoaded bool
	// WorldReadable is true for a token file whose mode lets every user read it. A key with that mode is unusable.
	WorldReadable bool
	// DoubtfulLines is secrets.TokenFile.DoubtfulLines.
	DoubtfulLines []int

	pending        error // pending is an error that the running peer can wait out.
	usesWrongDates bool
}

// Setting returns the group's first flag, which identifies it in metrics.
func (s State) Setting() string { return s.Files[0].Setting }

// FileError attributes Err to the flag whose file has caused it. The default is the group's first flag. If two flags
// name that file, the later one is at fault.
func (s State) FileError() api.FileError {
	e := api.FileError{Setting: s.Setting(), Error: s.Err.Error()}
	for _, file := range s.Files {
		if file.Path == secrets.PathOf(s.Err) {
			e.Setting = file.Setting
		}
	}
	return e
}

// loader reads one group of files, puts what is usable into effect, and logs a change.
type loader func(*slog.Logger) result

type result struct {
	err           error
	worldReadable bool
	doubtfulLines []int
	// isPending marks an error that will end by itself, while the value in use stays valid.
	isPending bool
	// usesWrongDates is true if the files are in use although err says that their dates are wrong.
	usesWrongDates bool
}

type group struct {
	load     loader
	failed   string // failed is the log message for files that have become unusable.
	failures int    // failures counts the failed reads in a row. Only read may access it.
	reading  periodic.Check
	state    atomic.Pointer[State]
}

var errNotRead = errors.New("it has not been read yet")

// Load reads all configured files. It does not fail for those that are unusable or hang: States lists them.
func Load(paths Paths) (*Store, error) {
	placeholder, err := secrets.Placeholder(time.Now())
	if err != nil {
		return nil, err
	}
	s := &Store{}
	s.AdminTokens = s.addTokens(File{"admin-token-file", paths.AdminTokens}, tokenPolicy{revokeIfUnusable: true})
	s.LookupTokens = s.addTokens(File{"lookup-token-file", paths.LookupTokens}, tokenPolicy{needsToken: true})
	s.WriteTokens = s.addTokens(File{"write-token-file", paths.WriteTokens}, tokenPolicy{})
	s.GossipKeys = s.addGossipKeys(paths.GossipKeys)
	if f := paths.Peer; f.Given() {
		s.Peer = s.addCertificates(&certificates{name: "peer certificates", read: f.Load, isPeer: true},
			placeholder, File{api.PeerCertificate, f.Certificate}, File{"peer-tls-key", f.Key},
			File{"peer-tls-root-ca-file", f.Authorities})
	}
	if f := paths.HTTPS; f.Given() {
		s.HTTPS = s.addCertificates(&certificates{name: "the HTTPS certificate", read: f.Load},
			placeholder, File{api.HTTPCertificate, f.Certificate}, File{"http-tls-key", f.Key})
	}
	if f := paths.NSQDClient; f.Given() {
		none := &secrets.Certificates{}
		s.NSQDClient = s.addCertificates(&certificates{name: "the client certificate for nsqds", read: f.Load},
			none, File{api.ClientCertificate, f.Certificate}, File{"http-client-tls-key", f.Key})
	}
	s.read(context.Background(), slog.New(slog.DiscardHandler))
	return s, nil
}

// add adds a group that has not been read. Its first failure counts at once, because a rolling restart reads the status
// next.
func (s *Store) add(load loader, failed string, files ...File) *group {
	var paths []string
	for _, file := range files {
		paths = append(paths, file.Path)
	}
	g := &group{
		load: load, failed: failed, failures: lastingFailures,
		reading: periodic.Check{Name: "reading " + strings.Join(paths, " or ")},
	}
	g.state.Store(&State{Files: files, Err: errNotRead, NeverLoaded: true})
	s.groups = append(s.groups, g)
	return g
}

// LogStart logs what is wrong with the files that Load has read.
func (s *Store) LogStart(log *slog.Logger) {
	for _, state := range s.States() {
		if state.NeverLoaded {
			log.Error("starting without a file that cannot be used: whoever needs it is refused until you correct it",
				"setting", state.FileError().Setting, "err", state.Err)
		}
	}
	s.warn(log)
}

// Run reloads the files until ctx is done. It logs what has changed, and once that a group has become unusable.
func (s *Store) Run(ctx context.Context, log *slog.Logger) {
	var wg sync.WaitGroup
	for _, g := range s.groups {
		wg.Go(func() { periodic.Run(ctx, PollInterval, func(ctx context.Context) { g.poll(ctx, log) }) })
	}
	if len(s.certificates) > 0 {
		periodic.Run(ctx, PollInterval, func(context.Context) { s.warn(log) })
	}
	wg.Wait()
}

// Poll does once what Run does at each interval.
func (s *Store) Poll(ctx context.Context, log *slog.Logger) {
	s.read(ctx, log)
	s.warn(log)
}

func (s *Store) read(ctx context.Context, log *slog.Logger) {
	var wg sync.WaitGroup
	for _, g := range s.groups {
		wg.Go(func() { g.poll(ctx, log) })
	}
	wg.Wait()
}

func (s *Store) warn(log *slog.Logger) {
	for _, c := range s.certificates {
		c.warn(log)
	}
}

func (g *group) poll(ctx context.Context, log *slog.Logger) {
	g.reading.Run(ctx, log, func() { g.read(log) })
}

// current returns the group's state. While a read hangs, that is its error.
func (g *group) current() State {
	state := *g.state.Load()
	state.Err = cmp.Or(g.reading.Err(), state.Err)
	return state
}

func (g *group) read(log *slog.Logger) {
	r, state := g.load(log), *g.state.Load()
	state.WorldReadable, state.usesWrongDates, state.pending = r.worldReadable, r.usesWrongDates, nil
	state.DoubtfulLines = r.doubtfulLines
	if r.usesWrongDates {
		state.NeverLoaded = false
	}
	switch {
	case r.err == nil:
		g.failures, state.Err, state.NeverLoaded = 0, nil, false
	case r.isPending && state.Err == nil:
		g.failures, state.pending = 0, r.err
	default:
		if g.failures++; g.failures >= lastingFailures {
			state.Err = r.err
		}
		if g.failures == lastingFailures {
			log.Error(g.failed, "setting", state.FileError().Setting, "err", r.err)
		}
	}
	g.state.Store(&state)
}

// States describes each configured group of files.
func (s *Store) States() []State {
	states := make([]State, len(s.groups))
	for i, g := range s.groups {
		states[i] = g.current()
	}
	return states
}

// BlocksClients reports whether a file that clients or peers need has been unusable since the start.
func (s *Store) BlocksClients() bool {
	return slices.ContainsFunc(s.groups, func(g *group) bool {
		state := g.state.Load()
		return state.NeverLoaded && api.IsNeededForReadiness(state.Setting())
	})
}
