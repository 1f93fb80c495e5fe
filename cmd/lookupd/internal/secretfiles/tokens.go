package secretfiles

import (
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/secrets"
)

// DoubtfulLinesWarning is the log message for State.DoubtfulLines.
const DoubtfulLinesWarning = "each of these lines is one token, including any quotes, commas, brackets and NAME=: " +
	"write each token alone on its line, and begin other lines with #"

// tokenPolicy says how a token file differs from the default.
//
// By default, the loaded tokens stay valid while the file is missing or malformed, so that a mistake does not lock
// clients out. A malformed file adds no token, but if it still has a valid one, it revokes those that it lacks. A file
// without a token is no fault, because that is how an operator revokes the last one.
type tokenPolicy struct {
	// revokeIfUnusable revokes the tokens of a file that is missing, is malformed or hangs too.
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
	lastRead []secrets.Token
	doubtful []int // doubtful has the doubtful lines of the last read.
	valid    atomic.Pointer[[]secrets.Token]
}

func (s *Store) addTokens(file File, policy tokenPolicy) func() []secrets.Token {
	if file.Path == "" {
		return nil
	}
	t := &tokenFile{file: file, policy: policy}
	t.valid.Store(new([]secrets.Token))
	g := s.add(t.load, "a token file is unusable: correct it", file)
	return func() []secrets.Token {
		if policy.revokeIfUnusable && g.reading.Err() != nil {
			return nil
		}
		return t.current()
	}
}

// TokenNames returns the names of the valid tokens of all files.
func (s *Store) TokenNames() (names []api.TokenName) {
	for _, current := range []func() []secrets.Token{s.AdminTokens, s.WriteTokens, s.LookupTokens} {
		if current == nil {
			continue
		}
		for _, token := range current() {
			names = append(names, token.TokenName)
		}
	}
	return names
}

func (t *tokenFile) current() []secrets.Token { return *t.valid.Load() }

func (t *tokenFile) load(log *slog.Logger) result {
	content, err := secrets.ReadTokens(t.file.Path)
	isEmpty := errors.Is(err, secrets.ErrNoToken)
	switch {
	case err == nil || isEmpty || t.policy.revokeIfUnusable:
		t.use(content.Tokens, log)
	case slices.ContainsFunc(t.current(), content.Mentions): // The file was edited, and not overwritten by mistake.
		isRemoved := func(token secrets.Token) bool { return !content.Mentions(token) && !content.EndsWithin(token) }
		t.use(slices.DeleteFunc(slices.Clone(t.current()), isRemoved), log)
	}
	if len(content.DoubtfulLines) > 0 && !slices.Equal(content.DoubtfulLines, t.doubtful) {
		log.Warn(DoubtfulLinesWarning, "-"+t.file.Setting, content.DoubtfulLines)
	}
	t.doubtful = content.DoubtfulLines
	if isEmpty && !t.policy.needsToken {
		err = nil
	}
	return result{err: err, worldReadable: content.WorldReadable, doubtfulLines: content.DoubtfulLines}
}

func (t *tokenFile) use(read []secrets.Token, log *slog.Logger) {
	valid := slices.Concat(read, t.lastRead) // A token keeps its first comment in this order.
	slices.SortStableFunc(valid, func(a, b secrets.Token) int { return strings.Compare(a.Secret, b.Secret) })
	valid = slices.CompactFunc(valid, func(a, b secrets.Token) bool { return a.Secret == b.Secret })
	t.lastRead = read
	if !slices.Equal(valid, t.current()) {
		t.valid.Store(&valid)
		log.Info("reloaded tokens", "setting", t.file.Setting, "valid", len(valid))
	}
}
