package httpapi_test

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/httpapi"
)

// released holds one directory of recorded output for each release.
const released = "../test/released/testdata"

// recorded returns the files of all releases that fit a pattern.
func recorded(t *testing.T, pattern string, least int) []string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(released, "*", pattern))
	if err != nil || len(paths) < least {
		t.Fatalf("%s: %q, %v", pattern, paths, err)
	}
	return paths
}

func TestReleasedRoutesStillExist(t *testing.T) {
	t.Parallel()
	p := serveOne(t, withProcess(newFakeProcess()), func(c *httpapi.Config) { c.UI = true })
	for _, path := range recorded(t, "routes.txt", 1) {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		for route := range strings.Lines(string(text)) {
			method, at, _ := strings.Cut(strings.TrimSpace(route), " ")
			// No route takes PATCH, so the response lists the methods that the path has.
			a := p.do("PATCH " + strings.NewReplacer("{", "", "}", "").Replace(at))
			if !slices.Contains(strings.Split(a.header.Get("Allow"), ", "), method) {
				t.Errorf("%s: %s %s is gone: %d, Allow: %q", path, method, at, a.status, a.header.Get("Allow"))
			}
		}
	}
}

func TestReleasedSchemasStayCompatible(t *testing.T) {
	t.Parallel()
	// The changelog announces these removals since the latest release.
	removed := []string{}
	for _, path := range recorded(t, "schema/*.json", 16) {
		was, is := readSchema(t, path), readSchema(t, filepath.Join(schemas, filepath.Base(path)))
		for _, lost := range was.lost(filepath.Base(path), is, was.Title == "import") {
			if !slices.Contains(removed, lost) {
				t.Error(lost)
			}
		}
	}
}

// lost lists the incompatible changes in a later schema. A response must keep its required fields, and a request must
// not gain any.
func (s *schema) lost(at string, later *schema, isRequest bool) (all []string) {
	if s == nil {
		return nil
	}
	if later == nil {
		return []string{at + " is gone"}
	}
	if !reflect.DeepEqual(s.Type, later.Type) {
		all = append(all, fmt.Sprintf("%s is %v, was %v", at, later.Type, s.Type))
	}
	for _, word := range s.Enum {
		if !slices.Contains(later.Enum, word) {
			all = append(all, fmt.Sprintf("%s is never %q any more", at, word))
		}
	}
	for _, name := range later.Required {
		if isRequest && !slices.Contains(s.Required, name) {
			all = append(all, fmt.Sprintf("%s.%s has become required", at, name))
		}
	}
	for _, name := range s.Required {
		if !isRequest && later.Properties[name] != nil && !slices.Contains(later.Required, name) {
			all = append(all, fmt.Sprintf("%s.%s can be absent", at, name))
		}
	}
	for name, member := range s.Properties {
		all = append(all, member.lost(at+"."+name, later.Properties[name], isRequest)...)
	}
	return append(all, s.Items.lost(at+"[]", later.Items, isRequest)...)
}
