package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
)

const maxSnapshotDownloads = 2 // under way at once: each takes disk space

// saveSnapshot streams the state as package fsm writes it.
func (s *Server) saveSnapshot(w http.ResponseWriter, r *http.Request, query url.Values) error {
	consistency, err := consistencyOf(query)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), s.cfg.limits.AnswerWithin)
	defer cancel()
	saved, info, err := s.cfg.Cluster.Save(ctx, consistency)
	if err != nil {
		return err
	}
	defer saved.Close()
	size, err := saved.Stat()
	if err != nil {
		return err
	}
	s.mark(w, info)
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Length", strconv.FormatInt(size.Size(), 10))
	if r.Method == http.MethodHead {
		return nil
	}
	if _, err := io.Copy(w, saved); err != nil {
		s.cfg.Logger.Warn("snapshot download was cut off: download it again", "err", err, "remote", r.RemoteAddr)
		panic(http.ErrAbortHandler) // a part must not look like the whole
	}
	return nil
}

// snapshotSaved notes that a client has a whole snapshot on its disk, which the end of a download
// does not tell.
func (s *Server) snapshotSaved(http.ResponseWriter, *http.Request, url.Values) error {
	s.cfg.Counters.backup.SetToCurrentTime()
	return nil
}

// importNames creates and deletes topics and channels in one entry of the log:
// all of it is done, or nothing.
func (s *Server) importNames(w http.ResponseWriter, r *http.Request, _ url.Values) error {
	commands, err := s.importCommands(r)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), s.cfg.limits.AnswerWithin)
	defer cancel()
	results, index, err := s.cfg.Cluster.Propose(ctx, commands...)
	if err != nil {
		return err
	}
	done := api.Imported{Index: index}
	for _, result := range results {
		if result == registry.ResultChanged {
			done.Changed++
		}
	}
	done.Unchanged = len(results) - done.Changed
	s.mark(w, cluster.ReadInfo{Index: index})
	writeDocument(w, done)
	return nil
}

// importCommands checks the body; nothing is proposed unless all of it is good.
func (s *Server) importCommands(r *http.Request) (commands []registry.Command, err error) {
	var names api.Import
	decoder := json.NewDecoder(r.Body)
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&names); err != nil {
		if errors.As(err, new(*http.MaxBytesError)) {
			return nil, errBodyTooBig
		}
		return nil, fmt.Errorf("%w: %w", errInvalidBody, err)
	}
	if decoder.More() {
		return nil, fmt.Errorf("%w: the body has more than one JSON document", errInvalidBody)
	}
	for _, t := range append(names.Create, names.Delete...) {
		if !registry.ValidName(t.Topic) {
			return nil, fmt.Errorf("%w: %.80q is not a valid topic name", errInvalidTopic, t.Topic)
		}
		for _, channel := range t.Channels {
			if !registry.ValidName(channel) {
				return nil,
					fmt.Errorf("%w: %.80q is not a valid channel name (topic %s)", errInvalidChannel, channel, t.Topic)
			}
		}
	}
	for _, t := range names.Create {
		commands = append(commands, registry.CreateTopic{Topic: t.Topic})
		for _, channel := range t.Channels {
			commands = append(commands, registry.CreateChannel{Topic: t.Topic, Channel: channel})
		}
	}
	for _, t := range names.Delete {
		if len(t.Channels) == 0 {
			commands = append(commands, registry.DeleteTopic{Topic: t.Topic})
		}
		for _, channel := range t.Channels {
			commands = append(commands, registry.DeleteChannel{Topic: t.Topic, Channel: channel})
		}
	}
	if len(commands) == 0 {
		return nil, fmt.Errorf("%w: the body names no topic", errInvalidBody)
	}
	if len(commands) > api.MaxImportChanges {
		return nil,
			fmt.Errorf("%w: the request has %d changes, but may have at most %d",
				errTooManyChanges, len(commands), api.MaxImportChanges)
	}
	for i := range commands {
		commands[i] = withClientAddress(r, commands[i])
	}
	return commands, s.checkLimits(r, names.Create...)
}
