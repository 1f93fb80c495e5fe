package tcpproto_test

import (
	"os"
	"regexp"
	"testing"

	"github.com/lookupd/lookupd/internal/testutil"
)

func TestErrorCodesAreDocumented(t *testing.T) {
	source, err := os.ReadFile("errors.go")
	if err != nil {
		t.Fatal(err)
	}
	codes := regexp.MustCompile(`"(E_[A-Z_]+)"`).FindAllStringSubmatch(string(source), -1)
	if len(codes) == 0 {
		t.Fatal("errors.go has no codes")
	}
	rows := testutil.TableRows(t, "../docs/protocol.md")
	for _, code := range codes {
		if rows[code[1]] == nil {
			t.Errorf("docs/protocol.md lacks the error code %s", code[1])
		}
	}
}
