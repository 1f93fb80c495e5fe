package secrets_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/lookupd/lookupd/internal/secrets"
	"github.com/lookupd/lookupd/internal/secrets/secretstest"
)

func TestLineThatBeginsWithANumberSignIsAComment(t *testing.T) {
	t.Parallel()
	const token, comments = "0123456789#bcdef", "####################\n# for the équipe\r\n  #revoked-0123456789\n"
	path := filepath.Join(t.TempDir(), "tokens")
	secretstest.Replace(t, path, []byte(comments+token))
	if got, err := secrets.ReadTokens(path, 1); err != nil || len(got) != 1 || string(got[0]) != token {
		t.Errorf("ReadTokens() = %q, %v", got, err)
	}
	if got, err := secrets.ReadClientToken(path); err != nil || got != token {
		t.Errorf("ReadClientToken() = %q, %v", got, err)
	}
	secretstest.Replace(t, path, []byte(comments))
	if got, err := secrets.ReadClientToken(path); !errors.Is(err, secrets.ErrBadToken) {
		t.Errorf("with only comments, ReadClientToken() = %q, %v", got, err)
	}
}

func TestTokenFileIsRefusedUnlessAllTokensAreValid(t *testing.T) {
	t.Parallel()
	const token, limit = "0123456789abcd!~", 2
	path := filepath.Join(t.TempDir(), "tokens")
	secretstest.Replace(t, path, []byte(token+"\r\n\n "+token))
	got, err := secrets.ReadTokens(path, limit)
	if err != nil || len(got) != 2 || string(got[0]) != token || string(got[1]) != token {
		t.Errorf("ReadTokens() = %q, %v", got, err)
	}
	for name, text := range map[string]string{
		"no token":  "\n",
		"too short": token + "\n" + token[1:],
		"space":     token + " x",
		"not ASCII": token + "é",
		"too many":  strings.Repeat(token+"\n", limit+1),
		"too large": strings.Repeat("x", limit*4096+1),
	} {
		secretstest.Replace(t, path, []byte(text))
		if _, err := secrets.ReadTokens(path, limit); !errors.Is(err, secrets.ErrBadToken) {
			t.Errorf("%s: got %v, want ErrBadToken", name, err)
		}
	}
}

// A peer reads its token files again in requests and checks, so it must not wait for the writer of a pipe.
func TestOnlyAClientReadsTokensFromAPipe(t *testing.T) {
	t.Parallel()
	const token = "0123456789abcdef"
	path := filepath.Join(t.TempDir(), "tokens")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := secrets.ReadTokens(path, 1); secrets.PathOf(err) != path ||
		!strings.Contains(err.Error(), "use a regular file") {
		t.Errorf("ReadTokens() = %v", err)
	}
	go func() { _ = os.WriteFile(path, []byte(token+"\nthe-second-token\n"), 0) }()
	if got, err := secrets.ReadClientToken(path); err != nil || got != token {
		t.Errorf("ReadClientToken() = %q, %v", got, err)
	}
}
