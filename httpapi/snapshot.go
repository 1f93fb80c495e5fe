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

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
)

const maxSnapshotDownloads = 2 // Each download needs a temporary file.

// saveSnapshot streams the state as package fsm writes it.
func (q *queries) saveSnapshot(w http.ResponseWriter, r *request, query url.Values) error {
	consistency, err := parseConsistency(query)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), quorumTimeout)
	defer cancel()
	saved, info, err := q.node.Save(ctx, consistency)
	if err != nil {
		return err
	}
	defer saved.Close()
	size, err := saved.Stat()
	if err != nil {
		return err
	}
	q.setReadHeaders(w, info)
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Length", strconv.FormatInt(size.Size(), 10))
	if r.Method == http.MethodHead {
		return nil
	}
	if _, err := io.Copy(w, saved); err != nil {
		q.log.Warn("snapshot download was cut off: download it again", "err", err, "remote", r.RemoteAddr)
		panic(http.ErrAbortHandler) // Abort, so that the client notices the truncation.
	}
	return nil
}

// snapshotSaved records that a client has stored a backup. A finished download alone does not prove that.
func (q *queries) snapshotSaved(http.ResponseWriter, *request, url.Values) error {
	q.metrics.backup.SetToCurrentTime()
	return nil
}

// snapshotRestored adds a restore to the history. A restore takes many requests, so only the client knows its end.
func (wr *writer) snapshotRestored(w http.ResponseWriter, r *request, _ url.Values) error {
	if _, err := wr.awaitQuorum(); err != nil { // Without a quorum, fail before anything can be committed later.
		return err
	}
	return wr.propose(w, r, nil, registry.RecordEvent{Kind: registry.SnapshotRestored})
}

// importNames creates and deletes topics and channels in one log entry. Only a deletion that conflicts with a
// concurrent change follows in another.
func (wr *writer) importNames(w http.ResponseWriter, r *request, _ url.Values) error {
	commands, err := wr.importCommands(r)
	if err != nil {
		return err
	}
	results, index, err := wr.commit(w, r, nil, commands...)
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
	writeDocument(w, done)
	return nil
}

// decodeBody parses a request body that must be one JSON document without unknown fields.
func decodeBody(r *request, document any, invalid apiError) error {
	decoder := json.NewDecoder(r.Body)
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(document); err != nil {
		if errors.As(err, new(*http.MaxBytesError)) {
			return errBodyTooBig
		}
		return fmt.Errorf("%w: %w", invalid, err)
	}
	if decoder.More() {
		return fmt.Errorf("%w: the body has more than one JSON document", invalid)
	}
	return nil
}

// importCommands validates the whole request body and converts it to commands.
func (wr *writer) importCommands(r *request) (commands []registry.Command, err error) {
	var names api.Import
	if err := decodeBody(r, &names, errInvalidBody); err != nil {
		return nil, err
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
		commands = append(commands, registry.RelistTopic{Topic: t.Topic})
		for _, channel := range t.Channels {
			commands = append(commands, registry.CreateChannel{Topic: t.Topic, Channel: channel})
		}
	}
	for _, t := range names.Delete {
		if len(t.Channels) == 0 {
			commands = append(commands, registry.DeleteTopic{Topic: t.Topic})
		}
		for _, channel := range t.Channels {
			commands = append(commands, registry.DeletePendingChannel{Topic: t.Topic, Channel: channel})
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
	if len(names.Delete) > 0 { // On a peer that lags, the deletions would conflict and need an entry of their own.
		if _, err := wr.awaitQuorum(); err != nil {
			return nil, err
		}
	}
	return commands, wr.checkLimits(r, names.Create...)
}
