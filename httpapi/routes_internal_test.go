package httpapi

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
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
	for _, row := range allRoutes() {
		if row.policy.group == "" && document.Paths[row.path][strings.ToLower(row.method)] == nil {
			t.Errorf("%s lacks the route %s %s", openAPIPath, row.method, row.path)
		}
	}
}

func allRoutes() []route {
	s := New(DefaultConfig())
	return append(s.legacyRoutes(), s.ownRoutes()...)
}

// TestEachRouteGetsItsPolicy fails if a row is shadowed by another with the same path or prefix.
func TestEachRouteGetsItsPolicy(t *testing.T) {
	t.Parallel()
	routes := New(DefaultConfig()).guard.routes
	for _, row := range allRoutes() {
		path := regexp.MustCompile(`{\w+}`).ReplaceAllString(row.path, "name")
		got := routes.policyOf(httptest.NewRequest(row.method, path, nil))
		if got.label == "other" || fmt.Sprint(got.policy) != fmt.Sprint(row.policy) { // == cannot compare functions.
			t.Errorf("%s %s has the policy %+v, want %+v", row.method, path, got, row.policy)
		}
	}
}

// TestNewRouteIsOneRow adds a path outside /v1/ that has a parameter and two methods.
func TestNewRouteIsOneRow(t *testing.T) {
	t.Parallel()
	s := New(DefaultConfig())
	s.leader = func() string { return "" }
	echo := s.endpoint(func(w http.ResponseWriter, r *request, _ url.Values) error {
		body, err := io.ReadAll(r.Body)
		writeText(w, http.StatusOK, r.PathValue("name")+string(body))
		return err
	})
	s.guard.routes = newRouter(s.responder, s.legacyRoutes(), append(s.ownRoutes(),
		route{get, "/echo/{name}", anyone, echo, policy{takesBody: true}},
		route{put, "/echo/{name}", anyone, echo, policy{takesBody: true}},
	))
	for method, want := range map[string]string{get: "ab", put: "ab", del: `"hint":"use GET or PUT"`} {
		w, r := httptest.NewRecorder(), httptest.NewRequest(method, "/echo/a", strings.NewReader("b"))
		s.Handler().ServeHTTP(w, r)
		if label := s.guard.routes.policyOf(r).label; !strings.Contains(w.Body.String(), want) || label != "/echo" {
			t.Errorf("%s: got %s with the label %s, want %s", method, w.Body, label, want)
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
