package httpapi

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestRoutesAreDocumented(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../docs/http-api.md")
	if err != nil {
		t.Fatal(err)
	}
	documented := map[string]bool{}
	for _, found := range regexp.MustCompile("`[A-Z]+ (/[^ `?]*)").FindAllStringSubmatch(string(text), -1) {
		documented[found[1]] = true
	}
	known := map[string]bool{}
	New(Config{Process: struct{ process }{}}).ownRoutes(known)
	for path := range known {
		if strings.HasPrefix(path, v1Prefix) && !documented[path] {
			t.Errorf("docs/http-api.md does not describe %s", path)
		}
	}
	if len(known) < 10 {
		t.Errorf("%d routes only", len(known))
	}
}
