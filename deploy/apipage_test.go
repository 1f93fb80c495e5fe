package deploy_test

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/routers"

	"github.com/lookupd/lookupd/internal/testutil"
)

// TestAPIPage renders the routes of the OpenAPI document into docs/http-api.md.
func TestAPIPage(t *testing.T) {
	t.Parallel()
	routes := loadRoutes(t)
	index, sections := "\n| route | access | purpose |\n|---|---|---|\n", ""
	for _, tag := range routes[0].Spec.Tags {
		sections += fmt.Sprintf("\n### %s\n\n%s\n", tag.Name, tag.Description)
		for _, r := range routes {
			if !slices.Contains(r.Operation.Tags, tag.Name) {
				continue
			}
			name, access := r.Method+" "+r.Path, "anyone"
			if r.Operation.Security != nil {
				access = slices.Collect(maps.Keys((*r.Operation.Security)[0]))[0]
			}
			if r.Operation.Deprecated {
				index += fmt.Sprintf("| `%s` | %s | %s |\n", name, access, r.Operation.Summary)
				continue
			}
			anchor, summary := anchors("# " + name)[0], r.Operation.Summary
			index += fmt.Sprintf("| [`%s`](#%s) | %s | %s |\n", name, anchor, access, summary)
			sections += fmt.Sprintf("\n#### %s\n\n%s\n%s%s", name,
				strings.TrimSpace(summary+". "+r.Operation.Description), parameterTable(r), renderExample(t, r))
		}
	}
	page := strings.ReplaceAll(index+sections, "](http-api.md#", "](#")
	testutil.GeneratedSection(t, "../docs/http-api.md", page, *update)
}

func parameterTable(r *routers.Route) string {
	if len(r.Operation.Parameters) == 0 {
		return ""
	}
	table := "\n| parameter | type | description |\n|---|---|---|\n"
	for _, ref := range r.Operation.Parameters {
		p, schema := ref.Value, ref.Value.Schema.Value
		kind := schema.Type.Slice()
		if schema.Enum != nil {
			kind = nil
			for _, value := range schema.Enum {
				kind = append(kind, fmt.Sprintf("`%v`", value))
			}
		}
		description := p.Description
		switch {
		case p.In == openapi3.ParameterInHeader:
			description = "A header. " + description
		case p.Required:
			description = "Required. " + description
		case schema.Default != nil:
			description += fmt.Sprintf(" The default is %v.", schema.Default)
		}
		table += fmt.Sprintf("| `%s` | %s | %s |\n", p.Name, strings.Join(kind, ", "), description)
	}
	return table
}

func renderExample(t *testing.T, r *routers.Route) string {
	t.Helper()
	target, requestBody := exampleRequest(t, r)
	status, response := successOf(r)
	code, _ := strconv.Atoi(status) // successOf returns a number.
	request := strings.TrimSpace(fmt.Sprintf("%s %s\n\n%s", r.Method, target, requestBody))
	body, description := "", *response.Description
	for _, mediaType := range slices.Sorted(maps.Keys(response.Content)) {
		switch content := response.Content[mediaType]; {
		case mediaType == "application/json":
			if content.Example == nil {
				t.Errorf("%s %s has no example response", r.Method, r.Path)
			}
			body = indentJSON(t, content.Example, "")
			if ref := content.Schema.Ref; ref != "" {
				description += fmt.Sprintf(" [%s](%s) describes the fields.", strings.TrimPrefix(ref, "schema/"), ref)
			}
		case content.Example != nil:
			body = fmt.Sprint(content.Example)
		}
	}
	exchange := fmt.Sprintf("%s\n\nHTTP/1.1 %s %s\n\n%s", request, status, http.StatusText(code), body)
	return fmt.Sprintf("\n```http\n%s\n```\n\nResponse: %s\n", strings.TrimSpace(exchange), description)
}

// indentJSON is like json.MarshalIndent, but keeps short objects and arrays on one line.
func indentJSON(t *testing.T, value any, indent string) string {
	t.Helper()
	const maxWidth = 100
	compact := compactJSON(t, value)
	if len(indent)+len(compact) <= maxWidth {
		return compact
	}
	inner := indent + "  "
	var lines []string
	switch value := value.(type) {
	case map[string]any:
		for _, key := range slices.Sorted(maps.Keys(value)) {
			lines = append(lines, fmt.Sprintf("%s%q: %s", inner, key, indentJSON(t, value[key], inner)))
		}
	case []any:
		for _, item := range value {
			lines = append(lines, inner+indentJSON(t, item, inner))
		}
	default:
		return compact
	}
	return compact[:1] + "\n" + strings.Join(lines, ",\n") + "\n" + indent + compact[len(compact)-1:]
}
