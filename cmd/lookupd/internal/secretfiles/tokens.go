package secretfiles

import (
	"bytes"
	"log/slog"
	"slices"
	"sync/atomic"

	"github.com/lookupd/lookupd/internal/secrets"
)

// failurePolicy says what happens to the tokens of an unusable file.
type failurePolicy int

const (
	// keepIfGarbled lets each line count for itself, and keeps the loaded tokens if no line can be understood. Thus a
	// lost file does not lock consumers out, and a malformed line does not hold up a revocation.
	keepIfGarbled failurePolicy = iota
	// revokeIfUnusable takes no token from an unusable file, so that deleting it revokes them all.
	revokeIfUnusable
)

// tokenFile holds the tokens that either of the last two reads has found. A single read may have seen a file that a
// tool was rewriting in place.
type tokenFile struct {
	file     File
	policy   failurePolicy
	lastRead [][]byte
	valid    atomic.Pointer[[][]byte]
}

func (s *Store) addTokens(file File, policy failurePolicy) func() [][]byte {
	if file.Path == "" {
		return nil
	}
	t := &tokenFile{file: file, policy: policy}
	t.valid.Store(new([][]byte))
	s.add(t.load, "a token file is unusable: correct it", file)
	return t.current
}

func (t *tokenFile) current() [][]byte { return *t.valid.Load() }

func (t *tokenFile) load(log *slog.Logger) result {
	content, err := secrets.ReadTokens(t.file.Path)
	switch {
	case err != nil && t.policy == revokeIfUnusable:
		t.use(nil, log)
	case content.Understood:
		t.use(content.Tokens, log)
	}
	return result{err: err, worldReadable: content.WorldReadable}
}

func (t *tokenFile) use(read [][]byte, log *slog.Logger) {
	valid := slices.Concat(read, t.lastRead)
	slices.SortFunc(valid, bytes.Compare)
	valid = slices.CompactFunc(valid, bytes.Equal)
	t.lastRead = read
	if !slices.EqualFunc(valid, t.current(), bytes.Equal) {
		t.valid.Store(&valid)
		log.Info("reloaded tokens", "setting", t.file.Setting, "valid", len(valid))
	}
}
