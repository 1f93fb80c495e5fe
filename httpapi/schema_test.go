package httpapi_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	autopilot "github.com/hashicorp/raft-autopilot"

	"github.com/lookupd/lookupd/httpapi"
)

// schemas is the directory of the published JSON schemas.
const schemas = "../docs/schema"

// schema is the part of JSON Schema that the documents need.
type schema struct {
	Schema     string             `json:"$schema,omitempty"`
	Title      string             `json:"title,omitempty"`
	Type       any                `json:"type"` // Type is a type name or a list of them.
	Enum       []string           `json:"enum,omitempty"`
	Properties map[string]*schema `json:"properties,omitempty"`
	Required   []string           `json:"required,omitempty"`
	Items      *schema            `json:"items,omitempty"`
}

// schemaOf is what encoding/json makes of a type.
func schemaOf(t *testing.T, of reflect.Type) *schema {
	t.Helper()
	switch of.Kind() {
	case reflect.String:
		s := &schema{Type: "string"}
		if of.PkgPath() != "" { // The constants of a named type form an enum.
			s.Enum = words(t, "../"+strings.TrimPrefix(of.PkgPath(), "github.com/lookupd/lookupd/"),
				`\w+\s+`+of.Name()+`\s+= "(.*?)"`)
		}
		return s
	case reflect.Bool:
		return &schema{Type: "boolean"}
	case reflect.Int, reflect.Int64, reflect.Uint64:
		return &schema{Type: "integer"}
	case reflect.Float64:
		return &schema{Type: "number"}
	case reflect.Slice:
		return &schema{Type: "array", Items: schemaOf(t, of.Elem())}
	case reflect.Pointer:
		s := schemaOf(t, of.Elem())
		s.Type = []any{s.Type, "null"}
		return s
	case reflect.Struct:
		s := &schema{Type: "object", Properties: map[string]*schema{}}
		addFields(t, s, of)
		return s
	}
	t.Fatalf("no schema for %v", of)
	return nil
}

// words returns what a pattern finds in the sources of a package, sorted.
func words(t *testing.T, dir, pattern string) (found []string) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no sources in %s: %v", dir, err)
	}
	line := regexp.MustCompile(`(?m)^\s+` + pattern)
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range line.FindAllStringSubmatch(string(source), -1) {
			found = append(found, m[1])
		}
	}
	slices.Sort(found)
	return found
}

func addFields(t *testing.T, s *schema, of reflect.Type) {
	t.Helper()
	for i := range of.NumField() {
		field := of.Field(i)
		name, options, _ := strings.Cut(field.Tag.Get("json"), ",")
		switch {
		case field.Anonymous:
			addFields(t, s, field.Type)
			continue
		case name == "":
			t.Fatalf("%v.%s has no name in JSON", of, field.Name)
		}
		member := field.Type
		if options == "omitempty" && member.Kind() == reflect.Pointer {
			member = member.Elem() // A nil pointer is omitted, so the value is never null.
		} else if options != "omitempty" {
			s.Required = append(s.Required, name)
		}
		s.Properties[name] = schemaOf(t, member)
		switch of.Name() + "." + field.Name { // These plain strings also have a fixed set of values.
		case "AutopilotServer.Status":
			s.Properties[name].Enum = []string{string(autopilot.NodeAlive), string(autopilot.NodeFailed)}
		case "ProducerSession.State":
			s.Properties[name].Enum = words(t, "../internal/api", `Session\w+\s+= "(.*?)"`)
		case "Error.Code":
			s.Properties[name].Enum = words(t, "../internal/api", `Code\w+\s+= "(.*?)"`)
		}
	}
}

// TestSchemas fails when a field or a word appears, goes or changes its type: whoever does
// that on purpose runs the test with -update, and tells of it in the change log.
func TestSchemas(t *testing.T) {
	documents := httpapi.Documents()
	for name, document := range documents {
		s := schemaOf(t, reflect.TypeOf(document))
		s.Schema, s.Title = "https://json-schema.org/draft/2020-12/schema", name
		text, err := json.MarshalIndent(s, "", "  ")
		if err != nil {
			t.Fatal(err)
		}
		text = append(text, '\n')
		path := filepath.Join(schemas, name+".json")
		if *update {
			if err := os.WriteFile(path, text, 0o644); err != nil { //nolint:gosec // it is documentation
				t.Fatal(err)
			}
		}
		want, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(text, want) {
			t.Errorf("%s differs; go test -run TestSchemas -update writes it anew:\n%s", path, text)
		}
	}
	files, err := filepath.Glob(filepath.Join(schemas, "*.json"))
	if err != nil {
		t.Fatal(err)
	}
	if len(files) != len(documents) {
		t.Errorf("%v for the documents %v", files, slices.Sorted(maps.Keys(documents)))
	}
}

// misfit says where a value does not fit its schema, "" if it does. It is stricter
// than the schema, which lets later versions add fields.
func (s *schema) misfit(at string, value any) string {
	switch v := value.(type) {
	case map[string]any:
		for _, name := range s.Required {
			if _, there := v[name]; !there {
				return at + " lacks " + name
			}
		}
		for name, member := range v {
			if s.Properties[name] == nil {
				return at + " has " + name
			}
			if wrong := s.Properties[name].misfit(at+"."+name, member); wrong != "" {
				return wrong
			}
		}
		return s.wrongType(at, "object")
	case []any:
		for i, item := range v {
			if wrong := s.Items.misfit(fmt.Sprint(at, "[", i, "]"), item); wrong != "" {
				return wrong
			}
		}
		return s.wrongType(at, "array")
	case string:
		if s.Enum != nil && !slices.Contains(s.Enum, v) {
			return fmt.Sprintf("%s is %q, not one of %q", at, v, s.Enum)
		}
		return s.wrongType(at, "string")
	case bool:
		return s.wrongType(at, "boolean")
	case float64:
		if v == math.Trunc(v) && s.wrongType(at, "integer") == "" {
			return ""
		}
		return s.wrongType(at, "number")
	case nil:
		return s.wrongType(at, "null")
	}
	return fmt.Sprintf("%s is a %T", at, value)
}

func (s *schema) wrongType(at, is string) string {
	words, several := s.Type.([]any)
	if s.Type == is || several && slices.Contains(words, any(is)) {
		return ""
	}
	return fmt.Sprintf("%s is of type %s, want %v", at, is, s.Type)
}

func TestResponsesMatchTheirSchemas(t *testing.T) {
	t.Parallel()
	n := newFakeCluster(t, "a").peers[0]
	n.producer(1, nsqd("n1"), [2]string{"t", "c"})
	p := serve(t, n, withProcess(newFakeProcess()), func(c *httpapi.Config) {
		c.Sessions = pings{nsqd("n1").ID(): time.Now()}
	})
	n.status = healthy(p.addr)
	for request, name := range map[string]string{
		"GET /v1/status": "status", "GET /v1/check": "check", "GET /v1/producers": "producers",
		"GET /v1/producers?limit=x": "error",
		"GET /v1/producers/n1:4150": "producer", "GET /v1/topics": "topics", "GET /v1/topics/t": "topic",
		"GET /v1/topics/nothing": "error",
		"GET /v1/autopilot":      "autopilot", "DELETE /v1/peers/b": "removal", "DELETE /v1/peers/b?dry_run": "removal",
		"DELETE /v1/peers/needed":  "error",
		"POST /v1/leader/transfer": "transfer", "POST /v1/leader/transfer?dry_run": "transfer",
		"GET /v1/config": "config", "PUT /v1/log-level?level=debug": "log-level",
		"PUT /v1/log-level?level=x": "error", "GET /v1/nowhere": "error", "POST /v1/status": "error",
		"POST /v1/import": "error",
	} {
		fits(t, name, p.do(request).body)
	}
	body := `{"create":[{"topic":"x","channels":["y"]}],"delete":[]}`
	fits(t, "import", body)
	fits(t, "imported", p.raw(fmt.Sprintf("POST /v1/import HTTP/1.1\r\nHost: %s\r\nContent-Length: %d\r\n\r\n%s",
		p.addr, len(body), body), "POST").body)
}

func fits(t *testing.T, name, body string) {
	t.Helper()
	var value any
	if err := json.Unmarshal([]byte(body), &value); err != nil {
		t.Fatalf("%s: %v in %s", name, err, body)
	}
	if wrong := readSchema(t, filepath.Join(schemas, name+".json")).misfit(name, value); wrong != "" {
		t.Errorf("%s in %s", wrong, body)
	}
}

func readSchema(t *testing.T, path string) *schema {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	s := new(schema)
	if err := json.Unmarshal(text, s); err != nil {
		t.Fatalf("%s: %v", path, err)
	}
	return s
}
