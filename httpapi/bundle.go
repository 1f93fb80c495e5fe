package httpapi

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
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
)

// bundle builds a support bundle, which is a tar.gz archive of the output of other routes. It holds no secrets, because
// the settings and the log only name the files that contain them.
type bundle struct {
	diagnosis  *diagnosis
	membership *membership
	process    *processHandlers
	metrics    http.Handler
}

func (b *bundle) serve(w http.ResponseWriter, r *request, _ url.Values) error {
	w.Header().Set("Content-Type", "application/gzip")
	w.Header().Set("Content-Disposition", fmt.Sprintf(`attachment; filename="lookupd-%s.tar.gz"`, b.process.name()))
	if r.Method == http.MethodHead {
		return nil
	}
	if err := b.write(w, r); err != nil {
		b.process.log.Warn("support bundle download was cut off: download it again", "err", err, "remote", r.RemoteAddr)
		panic(http.ErrAbortHandler) // Abort, so that the client notices the truncation.
	}
	return nil
}

// write builds the archive. A part that fails is listed in errors.txt instead of failing the whole bundle, because
// bundles are needed most when something is broken.
func (b *bundle) write(w io.Writer, r *request) error {
	plain := r.Clone(r.Context()) // It keeps the admin's access, without which the status lacks details.
	plain.Header.Del("Accept")
	plain.Header.Del("Accept-Encoding")
	profile := func(name string, debug int) endpoint {
		return func(w http.ResponseWriter, _ *request, _ url.Values) error {
			return pprof.Lookup(name).WriteTo(w, debug)
		}
	}
	zipped := gzip.NewWriter(w)
	archive := tar.NewWriter(zipped)
	var failed bytes.Buffer
	for _, part := range []struct {
		name    string
		handler endpoint
	}{
		{"status.json", b.diagnosis.status},
		{"check.json", b.diagnosis.check},
		{"autopilot.json", b.membership.autopilot},
		{"config.json", b.process.showConfig},
		{"metrics.txt", func(w http.ResponseWriter, r *request, _ url.Values) error {
			b.metrics.ServeHTTP(w, r.Request)
			return nil
		}},
		{"goroutines.txt", profile("goroutine", 1)}, // Debug level 1 groups identical stacks.
		{"heap.pprof", profile("heap", 0)},
		{"log.txt", func(w http.ResponseWriter, _ *request, _ url.Values) error {
			_, err := b.process.latestLines(w, url.Values{"lines": {strconv.Itoa(maxLogLines)}})
			return err
		}},
		{"errors.txt", func(w http.ResponseWriter, _ *request, _ url.Values) error {
			_, err := failed.WriteTo(w)
			return err
		}},
	} {
		body := bodyOnly{new(bytes.Buffer), http.Header{}}
		if err := part.handler(body, &request{Request: plain, Exchange: r.Exchange}, nil); err != nil {
			fmt.Fprintf(&failed, "%s: %v\n", part.name, err)
			continue
		}
		content := body.Bytes()
		if path.Ext(part.name) == ".json" {
			var indented bytes.Buffer
			_ = json.Indent(&indented, content, "", "  ") // The handler has just produced valid JSON.
			content = indented.Bytes()
		}
		if len(content) == 0 {
			continue // This omits an empty errors.txt.
		}
		header := &tar.Header{
			Name: "lookupd-" + b.process.name() + "/" + part.name, Mode: 0o600, Size: int64(len(content)),
			ModTime: time.Now(),
		}
		if err := archive.WriteHeader(header); err != nil {
			return err
		}
		if _, err := archive.Write(content); err != nil {
			return err
		}
	}
	return errors.Join(archive.Close(), zipped.Close())
}

// bodyOnly is an http.ResponseWriter that keeps only the body.
type bodyOnly struct {
	*bytes.Buffer
	header http.Header
}

func (b bodyOnly) Header() http.Header { return b.header }

func (bodyOnly) WriteHeader(int) {}
