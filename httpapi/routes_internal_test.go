package httpapi

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

const openAPIPath = "../docs/openapi.yaml"

// TestRoutesAreDocumented checks that the OpenAPI document has every route. The tests in deploy/ check the converse.
func TestRoutesAreDocumented(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile(openAPIPath)
	if err != nil {
		t.Fatal(err)
	}
	var document struct{ Paths map[string]map[string]any }
	if err := yaml.Unmarshal(text, &document); err != nil {
		t.Fatal(err)
	}
	s, known := New(Config{Process: struct{ process }{}}), map[string]bool{}
	s.responder.leader = func() string { return "" }
	own, legacy := s.ownRoutes(known), s.legacyRoutes(known)
	if len(known) < 30 {
		t.Fatalf("found only %d routes", len(known))
	}
	for path := range known {
		router, w := legacy, httptest.NewRecorder()
		if isOwn(path) {
			router = own
		}
		router.ServeHTTP(w, httptest.NewRequest(http.MethodOptions, path, nil))
		for method := range strings.SplitSeq(w.Header().Get("Allow"), ", ") {
			implied := method == http.MethodHead || method == http.MethodOptions
			if !implied && document.Paths[path][strings.ToLower(method)] == nil {
				t.Errorf("%s lacks the route %s %s", openAPIPath, method, path)
			}
		}
	}
}

// TestQueryParametersAreDocumented checks that each parameter that the handlers read is described for some route.
func TestQueryParametersAreDocumented(t *testing.T) {
	t.Parallel()
	document, err := os.ReadFile(openAPIPath)
	if err != nil {
		t.Fatal(err)
	}
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	use, found := regexp.MustCompile(`(?:[qQ]uery(?:\(\))?\.(?:Get|Has)\(|\(query, )"(\w+)"`), 0
	for _, file := range files {
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range use.FindAllStringSubmatch(string(source), -1) {
			found++
			if !regexp.MustCompile(`\bname: ` + match[1] + `,?\s+in: query`).Match(document) {
				t.Errorf("%s lacks the query parameter %q of %s", openAPIPath, match[1], file)
			}
		}
	}
	if found < 30 {
		t.Errorf("found only %d uses of query parameters", found)
	}
}
