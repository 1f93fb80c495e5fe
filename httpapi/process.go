package httpapi

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"github.com/lookupd/lookupd/httpapi/internal/auth"
	"github.com/lookupd/lookupd/internal/logring"
)

// process is the running program, as this package shows it to operators. All
// methods may be called from any goroutine.
type process interface {
	// Settings returns every setting with where its value comes from. Secrets
	// are not among them: they are in files, and these are named.
	Settings() []Setting
	// SetLogLevel makes another level the lowest that is logged, by name, and
	// returns the one before. It logs that, with who did it: the line on each admin
	// request may be below the new level. Its error is ErrUnknownLevel.
	SetLogLevel(name, who string) (before string, err error)
	// Log returns where the latest log lines are.
	Log() *logring.Ring
}

// ErrUnknownLevel: there is no log level of that name.
var ErrUnknownLevel = errors.New("unknown log level")

const (
	mostLogLines  = 10_000 // that a request can ask for
	usualLogLines = 100
	mostFollowers = 8 // at once
)

// processHandlers serves the settings and the log of the running process.
type processHandlers struct {
	*responder
	process process
	auth    *auth.Authorizer
	name    func() string
	version string
	closing <-chan struct{}
}

func (p *processHandlers) showConfig(w http.ResponseWriter, _ *http.Request, _ url.Values) error {
	writeDocument(w, Settings{SeenBy: p.name(), Version: p.version, Settings: p.process.Settings()})
	return nil
}

func (p *processHandlers) setLogLevel(w http.ResponseWriter, r *http.Request, query url.Values) error {
	level := query.Get("level")
	before, err := p.process.SetLogLevel(level, p.auth.AdminBy(r)+" "+r.RemoteAddr)
	if err == nil {
		writeDocument(w, LogLevel{Level: level, Before: before})
	}
	return err
}

// logs returns a handler that answers the latest lines of the log and, with
// follow, goes on until the client or this server ends.
func (p *processHandlers) logs() http.Handler {
	following := p.atMost(mostFollowers, p.endpoint(func(w http.ResponseWriter, r *http.Request, query url.Values) error {
		next, err := p.latestLines(w, query)
		if err == nil && r.Method != http.MethodHead {
			p.follow(w, r, next)
		}
		return err
	}))
	return p.endpoint(func(w http.ResponseWriter, r *http.Request, query url.Values) error {
		follow, err := asked(query, "follow")
		if err != nil {
			return err
		}
		if follow {
			following.ServeHTTP(w, r)
			return nil
		}
		_, err = p.latestLines(w, query)
		return err
	})
}

func (p *processHandlers) latestLines(w http.ResponseWriter, query url.Values) (next uint64, err error) {
	count := usualLogLines
	if text := query.Get("lines"); query.Has("lines") {
		if count, err = strconv.Atoi(text); err != nil || count < 0 || count > mostLogLines {
			return 0, fmt.Errorf("%w: %.80q is not from 0 to %d", errInvalidLines, text, mostLogLines)
		}
	}
	lines, next := p.process.Log().Last(count)
	writeText(w, http.StatusOK, "")
	_ = writeLines(w, lines) // the client is gone
	return next, nil
}

// follow sends the lines from number next on as they come. Nobody waits for a
// client that reads too slowly: it misses lines, and is told how many.
func (p *processHandlers) follow(w http.ResponseWriter, r *http.Request, next uint64) {
	for {
		lines, first, more := p.process.Log().From(next)
		if lost := first - next; lost > 0 {
			lines = append([]string{fmt.Sprintf("... %d lines are lost: they came faster than they were read\n", lost)}, lines...)
			first--
		}
		next = first + uint64(len(lines))
		if err := writeLines(w, lines); err != nil {
			return // the client is gone
		}
		select {
		case <-more:
		case <-r.Context().Done():
			return
		case <-p.closing:
			return
		}
	}
}

// writeLines sends lines at once.
func writeLines(w http.ResponseWriter, lines []string) error {
	for _, line := range lines {
		if _, err := io.WriteString(w, line); err != nil {
			return err
		}
	}
	return http.NewResponseController(w).Flush()
}
