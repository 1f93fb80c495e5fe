package secrets_test

import (
	"fmt"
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
	if got, err := secrets.ReadTokens(path); err != nil || len(got.Tokens) != 1 || got.Tokens[0].Secret != token {
		t.Errorf("ReadTokens() = %q, %v", got.Tokens, err)
	}
	if got, err := secrets.ReadClientToken(path); err != nil || got != token {
		t.Errorf("ReadClientToken() = %q, %v", got, err)
	}
	secretstest.Replace(t, path, []byte(comments))
	if got, err := secrets.ReadClientToken(path); err == nil || !strings.Contains(err.Error(), "no usable token in") {
		t.Errorf("with only comments, ReadClientToken() = %q, %v", got, err)
	}
}

func TestTokenFileIsAnErrorUnlessAllLinesAreValid(t *testing.T) {
	t.Parallel()
	const token = "0123456789abcd!~"
	path := filepath.Join(t.TempDir(), "tokens")
	for name, test := range map[string]struct {
		text, err string
		tokens    int
	}{
		"valid":     {text: token + "\r\n\n " + token, tokens: 2},
		"annotated": {text: token + " # for billing\n" + token + "\t#old", tokens: 2},
		"no token":  {text: "\n", err: "no usable token in"},
		"too short": {text: "\n" + token[1:] + "\n" + token, err: "in line 2 of"},
		"space":     {text: token + " x", err: "in line 1 of"},
		"not ASCII": {text: token + "é", err: "in line 1 of"},
		"comment":   {text: "#" + token + "\nx\ny", err: "in line 2 of"},
		"too many":  {text: strings.Repeat(token+"\n", 9), err: "the maximum is 8"},
		"too large": {text: strings.Repeat("x", 8*4096+1), err: "is longer than"},
	} {
		secretstest.Replace(t, path, []byte(test.text))
		got, err := secrets.ReadTokens(path)
		if (err == nil) != (test.err == "") || !strings.Contains(fmt.Sprint(err), test.err) {
			t.Errorf("%s: got the error %v, want %q", name, err, test.err)
		}
		if len(got.Tokens) != test.tokens {
			t.Errorf("%s: got %q", name, got.Tokens)
		}
		if strings.Contains(fmt.Sprint(err), token[1:]) {
			t.Errorf("%s: the error reveals a line: %v", name, err)
		}
	}
}

// readTokens returns the content of a valid token file.
func readTokens(t *testing.T, text string) secrets.TokenFile {
	t.Helper()
	path := filepath.Join(t.TempDir(), "tokens")
	secretstest.Replace(t, path, []byte(text))
	file, err := secrets.ReadTokens(path)
	if err != nil {
		t.Fatal(err)
	}
	return file
}

func TestLineWithUnusualPunctuationIsADoubtfulToken(t *testing.T) {
	t.Parallel()
	const token = "0123456789abcdef"
	for line, isDoubtful := range map[string]bool{
		token: false, "q83vEjRW+JCrze/SNFZ4kA==": false, "-eyJhbGci.eyJzdWIi.Sfl_Kx": false,
		token + "," + token: true, token + ";" + token: true, `"` + token + `"`: true, "TOKEN=" + token: true,
		"[billing-consumers]": true, "billing-consumers:": true,
	} {
		file := readTokens(t, strings.Repeat("-=", 10)+"\n"+line)
		if len(file.Tokens) != 1 || file.Tokens[0].Secret != line {
			t.Errorf("%s below a ruler: got the tokens %q", line, file.Tokens)
		}
		if got := fmt.Sprint(file.DoubtfulLines); (got == "[2]") != isDoubtful {
			t.Errorf("%s: the doubtful lines are %s", line, got)
		}
	}
}

func TestTokenIsNamedByAFingerprintAndACommentWithoutSecrets(t *testing.T) {
	t.Parallel()
	const token, other = "0123456789abcdef", "another-token-of-this-file"
	for comment, want := range map[string]string{
		"":                                "",
		"#billing-consumers":              "billing-consumers",
		"##  équipe \t 2027\r":            "équipe 2027",
		"# \xff":                          "?",
		"# " + strings.Repeat("é", 50):    strings.Repeat("é", 40),
		"# replaces " + other:             "",
		"#3f9a1c0e5b7d2468aceb13579bdf02": "",
	} {
		got := readTokens(t, token+" "+comment+"\n"+other).Tokens[0]
		if got.Fingerprint != "9f9f" || got.Comment != want {
			t.Errorf("%q: got %q and %q, want 9f9f and %q", comment, got.Fingerprint, got.Comment, want)
		}
	}
}

// A peer reads its token files again and again, so it must not wait for the writer of a pipe.
func TestOnlyAClientReadsTokensFromAPipe(t *testing.T) {
	t.Parallel()
	const token = "0123456789abcdef"
	path := filepath.Join(t.TempDir(), "tokens")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := secrets.ReadTokens(path); secrets.PathOf(err) != path ||
		!strings.Contains(err.Error(), "use a regular file") {
		t.Errorf("ReadTokens() = %v", err)
	}
	go func() { _ = os.WriteFile(path, []byte(token+"\nthe-second-token\n"), 0) }()
	if got, err := secrets.ReadClientToken(path); err != nil || got != token {
		t.Errorf("ReadClientToken() = %q, %v", got, err)
	}
}
