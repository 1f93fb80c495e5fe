package httpapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/logring"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// apiError is an answer that is not 200: its status and nsqlookupd's message,
// or one of ours in the same form.
type apiError struct {
	status  int
	message string
	hint    string // what to do about it, for people who ask routes under /v1/
}

func (e apiError) Error() string { return e.message }

// Answers that clients can get.
var (
	errInvalidRequest     = apiError{http.StatusBadRequest, api.CodeInvalidRequest, "correct the request; docs/http-api.md has the rules"}
	errInvalidLines       = apiError{http.StatusBadRequest, api.CodeInvalidArgLines, "ask for fewer lines; the full log is on the host"}
	errMissingTopic       = apiError{http.StatusBadRequest, api.CodeMissingArgTopic, ""}
	errMissingChannel     = apiError{http.StatusBadRequest, api.CodeMissingArgChannel, ""}
	errMissingNode        = apiError{http.StatusBadRequest, api.CodeMissingArgNode, ""}
	errInvalidTopic       = apiError{http.StatusBadRequest, api.CodeInvalidArgTopic, "use up to 64 letters, digits, '.', '_' and '-'"}
	errInvalidChannel     = apiError{http.StatusBadRequest, api.CodeInvalidArgChannel, "use up to 64 letters, digits, '.', '_' and '-'"}
	errInvalidConsistency = apiError{http.StatusBadRequest, api.CodeInvalidArgConsistency, "give ?consistency=linearizable or stale"}
	errInvalidState       = apiError{http.StatusBadRequest, api.CodeInvalidArgState, "GET /v1/producers takes open, suspended or orphan; GET /v1/topics none, lost, one or tombstoned"}
	errInvalidLimit       = apiError{http.StatusBadRequest, api.CodeInvalidArgLimit, "give ?limit= from 1 to 1000"}
	errInvalidWait        = apiError{http.StatusBadRequest, api.CodeInvalidArgWait, "give a time of at most 60s, such as ?wait=30s"}
	errInvalidIndex       = apiError{http.StatusBadRequest, api.CodeInvalidArgIndex, "give the X-Lookupd-Index of your last answer, or the id of your last event"}
	errInvalidDrain       = apiError{http.StatusBadRequest, api.CodeInvalidArgDrain, "use PUT /v1/nsqds/{host:port}?drain=true or ?drain=false"}
	errInvalidPort        = apiError{http.StatusBadRequest, api.CodeInvalidArgPort, "give the port at which an exporter runs beside each nsqd: ?port=9117"}
	errInvalidBody        = apiError{http.StatusBadRequest, api.CodeInvalidBody, "send {\"create\":[{\"topic\":\"t\",\"channels\":[\"c\"]}],\"delete\":[]}; docs/http-api.md has the rules"}
	errTopicNotFound      = apiError{http.StatusNotFound, api.CodeTopicNotFound, "GET /v1/topics lists the topics"}
	errNotFound           = apiError{http.StatusNotFound, api.CodeNotFound, "docs/http-api.md lists the routes of this version"}
	errMethodNotAllowed   = apiError{http.StatusMethodNotAllowed, api.CodeMethodNotAllowed, ""}
	errForbidden          = apiError{http.StatusForbidden, api.CodeForbidden, "call 127.0.0.1 on the peer's own host, without a proxy, or call from a network in -admin-cidr, or send the admin token as Authorization: Bearer ..."}
	errTLSRequired        = apiError{http.StatusForbidden, api.CodeTLSRequired, "use https://"}
	errUnauthorized       = apiError{http.StatusUnauthorized, api.CodeUnauthorized, "send a token as Authorization: Bearer TOKEN. Tokens for reading are in -lookup-token-file, tokens for changes in -write-token-file. The admin token is always accepted"}
	errWrongToken         = apiError{http.StatusForbidden, api.CodeWrongToken, "the token is in the file that -admin-token-file names on each peer"}
	errCrossSite          = apiError{http.StatusForbidden, api.CodeCrossSiteRequest, "browsers may not send changes from other sites"}
	errBodyTooBig         = apiError{http.StatusRequestEntityTooLarge, api.CodeBodyTooBig, "send less at once"}
	errTooManyChanges     = apiError{http.StatusRequestEntityTooLarge, api.CodeTooManyChanges, "send less at once; docs/http-api.md says how they are counted"}
	errURLTooLong         = apiError{http.StatusRequestURITooLong, api.CodeURLTooLong, ""}
	errNSQDNotFound       = apiError{http.StatusNotFound, api.CodeNSQDNotFound, "GET /v1/nsqds lists them; give the broadcast address and the TCP port"}
	errUnknownNetwork     = apiError{http.StatusBadRequest, api.CodeUnknownNetwork, "GET /v1/addresses lists the networks in which nsqds have addresses"}
	errInvalidAddress     = apiError{http.StatusBadRequest, api.CodeInvalidAddress, "use PUT /v1/addresses/{host:port}?network=NAME&address=HOST:PORT"}
	errNoAddress          = apiError{http.StatusNotFound, api.CodeNoAddress, "GET /v1/addresses lists all"}
	errLimit              = apiError{http.StatusInsufficientStorage, api.CodeLimitReached, "raise the limit (docs/configuration.md), or import less"}
	errTooManyWaits       = apiError{http.StatusTooManyRequests, api.CodeTooManyWaits, "ask another peer, or leave out ?wait"}
	errOldPeers           = apiError{http.StatusConflict, api.CodeOldPeers, "a peer runs a release that does not know this; upgrade it, or remove it if it is gone"}
	errTooManyNames       = apiError{http.StatusTooManyRequests, api.CodeTooManyNames, "create topics and channels more slowly, or send the admin token"}
	errInternal           = apiError{http.StatusInternalServerError, api.CodeInternalError, ""}
	errNoQuorum           = apiError{http.StatusServiceUnavailable, api.CodeNoQuorum, "GET /v1/status says which peers are missing; ask again when a majority of the voters is back"}
	errOverloaded         = apiError{http.StatusServiceUnavailable, api.CodeOverloaded, "ask again"}
	errDiskLow            = apiError{http.StatusServiceUnavailable, api.CodeDiskLow, "free disk space on this peer, or ask another one"}
)

// answerTo is the table from errors to answers. A timeout counts as a lost
// quorum: nothing else may take that long.
func answerTo(err error) (answer apiError, known bool) {
	if errors.As(err, &answer) {
		return answer, true
	}
	for _, row := range []struct {
		is     error
		answer apiError
	}{
		{registry.ErrChannelNotFound, apiError{http.StatusNotFound, api.CodeChannelNotFound, ""}},
		{ErrUnknownLevel, apiError{http.StatusBadRequest, api.CodeInvalidArgLevel, "give ?level=debug, info, warn, error or fatal"}},
		{cluster.ErrUnknownPeer, apiError{http.StatusNotFound, api.CodePeerNotFound, "GET /v1/status lists the peers"}},
		{cluster.ErrAmbiguousName, apiError{http.StatusConflict, api.CodeAmbiguousName, "give the id in place of the name; GET /v1/status lists both"}},
		{cluster.ErrWouldLoseQuorum, apiError{http.StatusConflict, api.CodeWouldLoseQuorum, "start the peers that are down, or remove one of them first; ?force removes this peer anyway, and the cluster is then down until they return"}},
		{cluster.ErrLastVoter, apiError{http.StatusConflict, api.CodeLastVoter, "add another voter first. To give up the whole cluster, stop the peer and delete its data"}},
		{cluster.ErrNotVoter, apiError{http.StatusConflict, api.CodeNotAVoter, "name a voter. A new peer becomes one soon after it joins, but never with -non-voter"}},
		{cluster.ErrPeerDown, apiError{http.StatusConflict, api.CodePeerDown, "start it, or name another voter"}},
		{cluster.ErrNoSuccessor, apiError{http.StatusConflict, api.CodeNoSuccessor, "start another voter first"}},
		{cluster.ErrOldLeader, apiError{http.StatusNotImplemented, api.CodeOldLeader, "upgrade the leader, or restart it so that a newer peer takes over"}},
		{cluster.ErrNotReady, apiError{http.StatusServiceUnavailable, api.CodeNotReady, "this peer is starting: ask another one, or try again"}},
		{cluster.ErrStopped, apiError{http.StatusServiceUnavailable, api.CodeStopping, "ask another peer"}},
		{cluster.ErrOverloaded, errOverloaded},
		{store.ErrDiskLow, errDiskLow},
		{cluster.ErrNoQuorum, errNoQuorum},
		{context.DeadlineExceeded, errNoQuorum},
		{context.Canceled, errNoQuorum}, // the client is gone, nobody reads it
	} {
		if errors.Is(err, row.is) {
			return row.answer, true
		}
	}
	return errInternal, false
}

// fail answers with err, in nsqlookupd's form or, on the routes of this package, with more words.
func (s *Server) fail(w http.ResponseWriter, r *http.Request, err error) {
	answer, known := answerTo(err)
	if !known {
		s.cfg.Logger.Error("HTTP request failed", "uri", logring.Clip(r.RequestURI), "err", err)
	}
	if answer == errDiskLow {
		s.cfg.Counters.refusedOne("disk")
		s.bad.Warn("HTTP request refused: too little free disk space", "uri", logring.Clip(r.RequestURI), "remote", r.RemoteAddr)
	}
	if answer.status == http.StatusServiceUnavailable {
		// The client dials anew, and behind one name for all peers it meets another.
		w.Header().Set("Retry-After", "1")
		w.Header().Set("Connection", "close")
		w.Header().Set(headerError, answer.message)
		s.nameLeader(w, "")
		if r.URL.Path == lookupPath || r.URL.Path == nodesPath {
			// Clients in Ruby and PHP take any JSON object for "there are no nsqds".
			w.WriteHeader(answer.status)
			return
		}
	}
	if !isOwn(r.URL.Path) {
		message := answer.message
		if answer == errUnknownNetwork { // NSQ's clients show nothing else
			message = err.Error()
		}
		writeJSON(w, answer.status, map[string]string{"message": message})
		return
	}
	writeJSON(w, answer.status, api.Error{
		Code: answer.message, Message: strings.TrimPrefix(err.Error(), answer.message+": "), // the code is there anyway
		Hint: cmp.Or(answer.hint, "ask another peer, or try again"), Leader: s.cfg.Cluster.Leader(),
	})
}

const (
	headerType   = "Content-Type"
	headerNSQ    = "X-Nsq-Content-Type" // spelt as nsqlookupd sends it: elixir_nsq knows no other case
	headerError  = "X-Lookupd-Error"
	headerIndex  = "X-Lookupd-Index"
	headerLeader = "X-Lookupd-Leader"
	headerStale  = "X-Lookupd-Stale-Ms"
)

// Values of headers, shared by all answers: net/http does not change them.
var (
	typeJSON = []string{"application/json; charset=utf-8"}
	nsqOne   = []string{"nsq; version=1.0"}
)

func (s *Server) nameLeader(w http.ResponseWriter, name string) {
	w.Header()[headerLeader] = []string{cmp.Or(name, s.cfg.Cluster.Leader(), "none")}
}

// mark says which state an answer shows, and how old it may be if it is stale.
func (s *Server) mark(w http.ResponseWriter, info cluster.ReadInfo) {
	w.Header()[headerIndex] = []string{strconv.FormatUint(info.Index, 10)}
	s.nameLeader(w, info.Leader)
	if info.Stale {
		const least = 1 // ms; rounded up, for the header is an upper bound
		ms := max(least, (info.StaleFor+time.Millisecond-1)/time.Millisecond)
		w.Header()[headerStale] = []string{strconv.FormatInt(int64(ms), 10)}
	}
}

func writeJSON(w http.ResponseWriter, status int, body any) {
	b, err := json.Marshal(body)
	if err != nil { // only a type that cannot be encoded: a bug
		panic(err)
	}
	writeBytes(w, status, b)
}

// writeDocument is writeJSON for a 200 under /v1/: people read these, so < and >
// stay as they are.
func writeDocument(w http.ResponseWriter, body any) {
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(body); err != nil { // as in writeJSON
		panic(err)
	}
	writeBytes(w, http.StatusOK, b.Bytes())
}

func writeBytes(w http.ResponseWriter, status int, body []byte) {
	w.Header()[headerType] = typeJSON
	w.Header()[headerNSQ] = nsqOne
	w.WriteHeader(status)
	_, _ = w.Write(body) // the client is gone
}

// writeDone is the answer to a write.
func writeDone(w http.ResponseWriter) {
	w.Header()[headerNSQ] = nsqOne
	w.WriteHeader(http.StatusOK)
}
