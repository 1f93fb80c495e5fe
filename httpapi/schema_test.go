package httpapi_test

import (
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	autopilot "github.com/hashicorp/raft-autopilot"

	"github.com/lookupd/lookupd/httpapi"
	"github.com/lookupd/lookupd/internal/testutil"
)

// schemas is the directory of the published JSON schemas.
const schemas = "../docs/schema"

// schema is the subset of JSON Schema that the documents need.
type schema struct {
	Schema      string             `json:"$schema,omitempty"`
	Title       string             `json:"title,omitempty"`
	Description string             `json:"description,omitempty"`
	Type        any                `json:"type"` // Type is a type name or a list of them.
	Enum        []string           `json:"enum,omitempty"`
	Properties  map[string]*schema `json:"properties,omitempty"`
	Additional  *schema            `json:"additionalProperties,omitempty"`
	Required    []string           `json:"required,omitempty"`
	Items       *schema            `json:"items,omitempty"`
}

// descriptions holds the comment of each struct field, by a key such as "api.Status.Leader".
type descriptions map[string]string

// read adds the comments in the Go files that match a pattern.
func (d descriptions) read(t *testing.T, pattern string) {
	t.Helper()
	for _, source := range readFiles(t, pattern) {
		file, err := parser.ParseFile(token.NewFileSet(), "", source, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		ast.PreorderStack(file, nil, func(node ast.Node, parents []ast.Node) bool {
			if field, ok := node.(*ast.Field); ok && len(field.Names) == 1 {
				// The parents of a field end with its type's declaration, the struct and the list of fields.
				if spec, ok := parents[len(parents)-3].(*ast.TypeSpec); ok {
					key := file.Name.Name + "." + spec.Name.Name + "." + field.Names[0].Name
					d[key] = strings.Join(strings.Fields(field.Doc.Text()+field.Comment.Text()), " ")
				}
			}
			return true
		})
	}
}

// readFiles returns the content of each file that matches a pattern.
func readFiles(t *testing.T, pattern string) (contents []string) {
	t.Helper()
	files, err := filepath.Glob(pattern)
	if err != nil || len(files) == 0 {
		t.Fatalf("no files match %s: %v", pattern, err)
	}
	for _, file := range files {
		content, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		contents = append(contents, string(content))
	}
	return contents
}

// schemaOf returns the schema of what encoding/json produces for a type.
func (d descriptions) schemaOf(t *testing.T, of reflect.Type) *schema {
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
		return &schema{Type: "array", Items: d.schemaOf(t, of.Elem())}
	case reflect.Map:
		return &schema{Type: "object", Additional: d.schemaOf(t, of.Elem())}
	case reflect.Pointer:
		s := d.schemaOf(t, of.Elem())
		s.Type = []any{s.Type, "null"}
		return s
	case reflect.Struct:
		s := &schema{Type: "object", Properties: map[string]*schema{}}
		d.addFields(t, s, of)
		return s
	}
	t.Fatalf("no schema for %v", of)
	return nil
}

// words returns what a pattern finds in the sources of a package, sorted.
func words(t *testing.T, dir, pattern string) (found []string) {
	t.Helper()
	sources := strings.Join(readFiles(t, filepath.Join(dir, "*.go")), "")
	for _, m := range regexp.MustCompile(`(?m)^\s+`+pattern).FindAllStringSubmatch(sources, -1) {
		found = append(found, m[1])
	}
	slices.Sort(found)
	return found
}

// optionalInRequests lists the fields that lookupctl always sends but that the server does not require.
var optionalInRequests = []string{"Import.Create", "Import.Delete", "ImportTopic.Channels"}

func (d descriptions) addFields(t *testing.T, s *schema, of reflect.Type) {
	t.Helper()
	for i := range of.NumField() {
		field := of.Field(i)
		name, options, _ := strings.Cut(field.Tag.Get("json"), ",")
		switch {
		case field.Anonymous:
			d.addFields(t, s, field.Type)
			continue
		case name == "":
			t.Fatalf("%v.%s has no name in JSON", of, field.Name)
		}
		member := field.Type
		if options == "omitempty" && member.Kind() == reflect.Pointer {
			member = member.Elem() // A nil pointer is omitted, so the value is never null.
		} else if !strings.HasPrefix(options, "omit") &&
			!slices.Contains(optionalInRequests, of.Name()+"."+field.Name) {
			s.Required = append(s.Required, name)
		}
		s.Properties[name] = d.schemaOf(t, member)
		if s.Properties[name].Description = d[of.String()+"."+field.Name]; s.Properties[name].Description == "" {
			t.Errorf("%v.%s needs a comment, which describes it in the schema", of, field.Name)
		}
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

// TestSchemas checks that docs/schema matches the Go types. After an intended change, run it with -update.
func TestSchemas(t *testing.T) {
	d := descriptions{}
	for _, pattern := range []string{"../internal/api/*.go", "../registry/*.go", "export_test.go"} {
		d.read(t, pattern)
	}
	documents := httpapi.Documents()
	for name, document := range documents {
		s := d.schemaOf(t, reflect.TypeOf(document))
		s.Schema, s.Title = "https://json-schema.org/draft/2020-12/schema", name
		text, err := json.MarshalIndent(s, "", "  ")
		if err != nil {
			t.Fatal(err)
		}
		testutil.Golden(t, filepath.Join(schemas, name+".json"), string(text)+"\n", *update)
	}
	if files := readFiles(t, filepath.Join(schemas, "*.json")); len(files) != len(documents) {
		t.Errorf("%d schemas for the documents %v", len(files), slices.Sorted(maps.Keys(documents)))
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
