package httpapi

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path"
	"runtime/pprof"
	"strconv"
	"time"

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

// ownName is the name of this peer.
func (s *Server) ownName() string { return s.cfg.Cluster.ID().Name() }

func (s *Server) showConfig(w http.ResponseWriter, _ *http.Request, _ url.Values) error {
	writeDocument(w, Settings{SeenBy: s.ownName(), Version: s.cfg.Version, Settings: s.cfg.Process.Settings()})
	return nil
}

func (s *Server) setLogLevel(w http.ResponseWriter, r *http.Request, query url.Values) error {
	level := query.Get("level")
	before, err := s.cfg.Process.SetLogLevel(level, s.adminBy(r)+" "+r.RemoteAddr)
	if err == nil {
		writeDocument(w, LogLevel{Level: level, Before: before})
	}
	return err
}

// logs returns a handler that answers the latest lines of the log and, with
// follow, goes on until the client or this server ends.
func (s *Server) logs() http.Handler {
	following := s.atMost(mostFollowers, s.endpoint(func(w http.ResponseWriter, r *http.Request, query url.Values) error {
		next, err := s.latestLines(w, query)
		if err == nil && r.Method != http.MethodHead {
			s.follow(w, r, next)
		}
		return err
	}))
	return s.endpoint(func(w http.ResponseWriter, r *http.Request, query url.Values) error {
		follow, err := asked(query, "follow")
		if err != nil {
			return err
		}
		if follow {
			following.ServeHTTP(w, r)
			return nil
		}
		_, err = s.latestLines(w, query)
		return err
	})
}

func (s *Server) latestLines(w http.ResponseWriter, query url.Values) (next uint64, err error) {
	count := usualLogLines
	if text := query.Get("lines"); query.Has("lines") {
		if count, err = strconv.Atoi(text); err != nil || count < 0 || count > mostLogLines {
			return 0, fmt.Errorf("%w: %.80q is not from 0 to %d", errInvalidLines, text, mostLogLines)
		}
	}
	lines, next := s.cfg.Process.Log().Last(count)
	writeText(w, http.StatusOK, "")
	_ = writeLines(w, lines) // the client is gone
	return next, nil
}

// follow sends the lines from number next on as they come. Nobody waits for a
// client that reads too slowly: it misses lines, and is told how many.
func (s *Server) follow(w http.ResponseWriter, r *http.Request, next uint64) {
	for {
		lines, first, more := s.cfg.Process.Log().From(next)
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
		case <-s.ctx.Done():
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

// bundle answers with a support bundle for troubleshooting this peer, a tar.gz. It
// holds no secret: the settings name files, and nobody logs what is in them.
func (s *Server) bundle(w http.ResponseWriter, r *http.Request, _ url.Values) error {
	w.Header().Set("Content-Type", "application/gzip")
	w.Header().Set("Content-Disposition", fmt.Sprintf(`attachment; filename="lookupd-%s.tar.gz"`, s.ownName()))
	if r.Method == http.MethodHead {
		return nil
	}
	if err := s.writeBundle(r.Context(), w); err != nil {
		s.cfg.Logger.Warn("support bundle download was cut off: download it again", "err", err, "remote", r.RemoteAddr)
		panic(http.ErrAbortHandler) // a part must not look like the whole
	}
	return nil
}

// writeBundle writes what other routes answer, one after the other. What cannot be
// had is named in errors.txt: a bundle is asked for when something is wrong.
func (s *Server) writeBundle(ctx context.Context, w io.Writer) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "/", nil) // asks for no compression
	if err != nil {
		return err
	}
	profile := func(name string, debug int) endpoint {
		return func(w http.ResponseWriter, _ *http.Request, _ url.Values) error {
			return pprof.Lookup(name).WriteTo(w, debug)
		}
	}
	zipped := gzip.NewWriter(w)
	archive := tar.NewWriter(zipped)
	var failed bytes.Buffer
	for _, part := range []struct {
		name   string
		answer endpoint
	}{
		{"status.json", s.status},
		{"check.json", s.check},
		{"autopilot.json", s.autopilot},
		{"config.json", s.showConfig},
		{"metrics.txt", func(w http.ResponseWriter, r *http.Request, _ url.Values) error {
			s.cfg.Metrics.ServeHTTP(w, r)
			return nil
		}},
		{"goroutines.txt", profile("goroutine", 1)}, // 1: one entry per stack, however many have it
		{"heap.pprof", profile("heap", 0)},
		{"log.txt", func(w http.ResponseWriter, _ *http.Request, _ url.Values) error {
			_, err := s.latestLines(w, url.Values{"lines": {strconv.Itoa(mostLogLines)}})
			return err
		}},
		{"errors.txt", func(w http.ResponseWriter, _ *http.Request, _ url.Values) error {
			_, err := failed.WriteTo(w)
			return err
		}},
	} {
		body := bodyOnly{new(bytes.Buffer), http.Header{}}
		if err := part.answer(body, request, nil); err != nil {
			fmt.Fprintf(&failed, "%s: %v\n", part.name, err)
			continue
		}
		content := body.Bytes()
		if path.Ext(part.name) == ".json" {
			var indented bytes.Buffer
			_ = json.Indent(&indented, content, "", "  ") // it was encoded just now
			content = indented.Bytes()
		}
		if len(content) == 0 {
			continue // no errors
		}
		header := &tar.Header{Name: "lookupd-" + s.ownName() + "/" + part.name, Mode: 0o600, Size: int64(len(content)), ModTime: time.Now()}
		if err := archive.WriteHeader(header); err != nil {
			return err
		}
		if _, err := archive.Write(content); err != nil {
			return err
		}
	}
	return errors.Join(archive.Close(), zipped.Close())
}

// bodyOnly is an http.ResponseWriter of which only the body counts.
type bodyOnly struct {
	*bytes.Buffer
	header http.Header
}

func (b bodyOnly) Header() http.Header { return b.header }

func (bodyOnly) WriteHeader(int) {}
