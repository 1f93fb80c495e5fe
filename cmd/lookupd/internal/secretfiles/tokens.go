package secretfiles

import (
	"bytes"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"

	"github.com/lookupd/lookupd/internal/secrets"
)

// tokenPolicy says how a token file differs from the default.
//
// By default, the loaded tokens stay valid while the file is missing or malformed, so that a mistake does not lock
// clients out. A file without a token is no fault, because that is how an operator revokes the last one.
type tokenPolicy struct {
	// revokeIfUnusable revokes the tokens of a file that is missing or malformed too.
	revokeIfUnusable bool
	// needsToken reports a file without a token as unusable, so that a rolling restart stops before all peers refuse
	// the consumers.
	needsToken bool
}

// tokenFile holds the tokens that either of the last two reads has found. A single read may have seen a file that a
// tool was rewriting in place.
type tokenFile struct {
	file     File
	policy   tokenPolicy
	lastRead [][]byte
	valid    atomic.Pointer[[][]byte]
}

func (s *Store) addTokens(file File, policy tokenPolicy) func() [][]byte {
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
	isEmpty := errors.Is(err, secrets.ErrNoToken)
	if err == nil || isEmpty || t.policy.revokeIfUnusable {
		t.use(content.Tokens, log)
	}
	if isEmpty && !t.policy.needsToken {
		err = nil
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
