package secretfiles_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/lookupd/lookupd/cmd/lookupd/internal/secretfiles"
	"github.com/lookupd/lookupd/internal/secrets/secretstest"
)

const tokenA, tokenB = "a-0123456789abcdef", "b-0123456789abcdef"

func joined(tokens [][]byte) string { return string(bytes.Join(tokens, []byte(" "))) }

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
	for name, test := range map[string]struct {
		text, admin, others string
		isUsable            bool
	}{
		"one removed":                {tokenB, tokenB, tokenB, true},
		"one commented out":          {"# " + tokenA + "\n" + tokenB, tokenB, tokenB, true},
		"emptied":                    {"", "", "", false},
		"all commented out":          {"#" + tokenA + "\n#" + tokenB, "", "", false},
		"one removed, and a mistake": {"mistake\n" + tokenB, "", tokenB, false},
		"comments and a mistake":     {"#" + tokenA + "\n#" + tokenB + "\nmistake", "", "", false},
		"garbled":                    {"mistake\n", "", both, false},
		"deleted":                    {deleted, "", both, false},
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
				if (state.Err == nil) != test.isUsable {
					t.Errorf("-%s has the error %v", state.Setting(), state.Err)
				}
			}
			f.wantLogged("0123456789", 0)
		})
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
