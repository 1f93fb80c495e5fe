package secretfiles_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/cmd/lookupd/internal/secretfiles"
	"github.com/lookupd/lookupd/internal/secrets"
	"github.com/lookupd/lookupd/internal/secrets/secretstest"
)

const tokenA, tokenB = "a-0123456789abcdef", "b-0123456789abcdef"

func joined(tokens []secrets.Token) string {
	var all []string
	for _, token := range tokens {
		all = append(all, token.Secret)
	}
	return strings.Join(all, " ")
}

// loadTokens uses one file for all three flags.
func loadTokens(t *testing.T, text string) (f *fixture, path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "tokens")
	secretstest.Replace(t, path, []byte(text))
	return load(t, secretfiles.Paths{AdminTokens: path, LookupTokens: path, WriteTokens: path}), path
}

func TestWhichTokensOutliveAChangeOfTheFile(t *testing.T) {
	t.Parallel()
	const both, deleted = tokenA + " " + tokenB, "deleted"
	lookup := []string{"lookup-token-file"}
	all := []string{"admin-token-file", "lookup-token-file", "write-token-file"}
	for name, test := range map[string]struct {
		text, admin, others string
		unusable            []string
	}{
		"one removed":             {tokenB, tokenB, tokenB, nil},
		"one commented out":       {"# " + tokenA + "\n" + tokenB, tokenB, tokenB, nil},
		"one annotated":           {tokenA + " # for billing\n" + tokenB, both, both, nil},
		"emptied":                 {"", "", "", lookup},
		"all commented out":       {"#" + tokenA + "\n#" + tokenB, "", "", lookup},
		"one with a label":        {tokenA + " billing\n" + tokenB, "", both, all},
		"one cut off":             {tokenA + "\n" + tokenB[:8], "", both, all},
		"a comment and a mistake": {"# tokens\nmistake", "", both, all},
		"one removed, and a note": {"after the leak\n" + tokenB + "\nc" + tokenB[1:], "", tokenB, all},
		"one in a comment":        {"oops # " + tokenA + "\n" + tokenB, "", tokenB, all},
		"one shortened":           {tokenA + "\n" + tokenB[:8] + "\n", "", tokenA, all},
		"cut off in the first":    {tokenA[:8], "", both, all},
		"zeroed":                  {strings.Repeat("\x00", 40), "", both, all},
		"garbled":                 {"mistake\n", "", both, all},
		"deleted":                 {deleted, "", both, all},
	} {
		t.Run(name, func(t *testing.T) {
			f, path := loadTokens(t, tokenA+"\n"+tokenB)
			if secretstest.Replace(t, path, []byte(test.text)); test.text == deleted {
				remove(t, path)
			}
			wantValid := func(admin, others string) {
				t.Helper()
				got := [3]string{joined(f.AdminTokens()), joined(f.LookupTokens()), joined(f.WriteTokens())}
				if want := [3]string{admin, others, others}; got != want {
					t.Errorf("the admin, lookup and write tokens are %q, want %q", got, want)
				}
			}
			f.poll(1)
			wantValid(both, both)
			f.poll(1)
			wantValid(test.admin, test.others)
			f.poll(3)
			wantValid(test.admin, test.others)
			for _, state := range f.States() {
				if (state.Err != nil) != slices.Contains(test.unusable, state.Setting()) {
					t.Errorf("-%s has the error %v", state.Setting(), state.Err)
				}
			}
			f.wantLogged("0123456789", 0)
		})
	}
}

func TestPeerIsReadyAfterItsLastAdminAndWriteTokensWereRevoked(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "tokens")
	secretstest.Replace(t, path, []byte("# "+tokenA))
	f := load(t, secretfiles.Paths{AdminTokens: path, WriteTokens: path})
	f.wantError("")
	if f.BlocksClients() {
		t.Error("the peer is not ready")
	}
	if !load(t, secretfiles.Paths{LookupTokens: path}).BlocksClients() {
		t.Error("a peer without any lookup token is ready")
	}
}

func TestRewriteInPlaceRefusesNobody(t *testing.T) {
	t.Parallel()
	f, path := loadTokens(t, tokenA)
	for _, text := range []string{"", tokenA, tokenA[:5], tokenA, "", tokenA} {
		secretstest.Replace(t, path, []byte(text))
		f.poll(1)
		if joined(f.AdminTokens()) != tokenA || joined(f.LookupTokens()) != tokenA {
			t.Errorf("the token is not valid after a read of %q", text)
		}
		f.wantError("")
	}
	f.wantLogged("msg=", 0)
}

func TestNewTokenCountsAtTheFirstRead(t *testing.T) {
	t.Parallel()
	f, path := loadTokens(t, tokenA)
	secretstest.Replace(t, path, []byte(tokenA+"\n"+tokenB))
	f.poll(1)
	if got := joined(f.LookupTokens()); got != tokenA+" "+tokenB {
		t.Errorf("the tokens are %q", got)
	}
}

func TestTokenFileThatAllCanReadIsUsedAndReported(t *testing.T) {
	t.Parallel()
	f, path := loadTokens(t, tokenA)
	for _, mode := range []os.FileMode{0o644, 0o640} {
		chmod(t, path, mode)
		f.poll(3)
		f.wantError("")
		if got := f.States()[0].WorldReadable; got != (mode == 0o644) {
			t.Errorf("with mode %o, WorldReadable is %t", mode, got)
		}
	}
}

func TestDoubtfulLineIsATokenAndIsLoggedOnce(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "tokens")
	secretstest.Replace(t, path, []byte(tokenA))
	f := load(t, secretfiles.Paths{LookupTokens: path})
	secretstest.Replace(t, path, []byte(tokenA+"\nt="+tokenB))
	f.poll(3)
	f.wantError("")
	f.wantLogged("-lookup-token-file=[2]", 1)
	if got := f.States()[0].DoubtfulLines; !slices.Equal(got, []int{2}) {
		t.Errorf("the doubtful lines are %v", got)
	}
	if got := joined(f.LookupTokens()); got != tokenA+" t="+tokenB {
		t.Errorf("the tokens are %q", got)
	}
}

func TestNewCommentCountsAtTheFirstRead(t *testing.T) {
	t.Parallel()
	f, path := loadTokens(t, tokenA+" # new")
	secretstest.Replace(t, path, []byte(tokenA+" # old"))
	f.poll(1)
	if got := f.LookupTokens(); len(got) != 1 || got[0].Comment != "old" {
		t.Errorf("the tokens are %q", got)
	}
}
