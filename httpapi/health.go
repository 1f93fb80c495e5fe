package httpapi

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/lookupd/lookupd/cluster"
)

// ping is nsqlookupd's, and the one legacy answer without a word about NSQ's
// content type.
func ping(w http.ResponseWriter, _ *http.Request) {
	_, _ = io.WriteString(w, "OK") // the client is gone
}

// livez never depends on the cluster: restarting a peer brings no quorum back.
func (s *Server) livez(w http.ResponseWriter, _ *http.Request) {
	if err := s.cfg.Cluster.Alive(); err != nil {
		writeText(w, http.StatusServiceUnavailable, err.Error()+"\n")
		return
	}
	writeText(w, http.StatusOK, "ok\n")
}

// readyz reports whether lookups work on this peer. Fallback responses count unless the request has
// ?quorum. A peer that has not caught up since its start is never ready, because rolling restarts
// rely on that.
func (s *Server) readyz(w http.ResponseWriter, r *http.Request) {
	status := http.StatusOK
	body := "[+]state ok\n" // it is loaded before this server opens
	fail := func(text string) {
		status = http.StatusServiceUnavailable
		body += "[-]" + text + "\n"
	}
	if s.cfg.Cluster.Ready() != nil {
		fail("caught up failed: not yet in sync with a leader since the start")
	} else {
		body += "[+]caught up ok\n"
	}
	if s.cfg.Cluster.Joining() { // whoever replaces one peer after the other must not go on yet
		fail("voter failed: joins the quorum once it has been stable for 10 seconds")
	}
	if err := s.cfg.Cluster.Works(); err != nil {
		fail(fmt.Sprintf("%v: %v", cluster.ErrStuck, err))
	}
	if s.stopping.Load() {
		fail("stopping")
	}
	if s.cfg.Closed != nil && s.cfg.Closed() {
		fail("files failed: started without a certificate, key or token; lookupctl check says why")
	}
	strict, lost := r.URL.Query().Has("quorum"), ""
	if since := s.cfg.Cluster.NoQuorumSince(); since > 0 {
		lost = fmt.Sprintf("no quorum for %v", since.Round(time.Second))
		if !strict && !s.cfg.OnNoQuorumStale && status == http.StatusOK {
			_, err := s.awaitQuorum() // Lookups still work if only writes are stalled.
			strict = err != nil
		}
	} else if strict {
		if _, err := s.awaitQuorum(); err != nil && !errors.Is(err, cluster.ErrNotReady) { // which has a line of its own
			lost = err.Error()
		}
	}
	switch {
	case lost == "":
		body += "[+]quorum ok\n"
	case strict:
		fail(lost)
	default:
		body += "[!]" + lost + "\n"
	}
	writeText(w, status, body)
}

func writeText(w http.ResponseWriter, status int, text string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	_, _ = io.WriteString(w, text) // the client is gone
}
