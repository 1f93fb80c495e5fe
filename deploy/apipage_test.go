package deploy_test

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/routers"

	"github.com/lookupd/lookupd/internal/testutil"
)

const (
	// internalTag marks the routes that only the web page may use. Like aliases, they get only a row in the index.
	internalTag = "Web page"
	// maxExampleLines is the length beyond which the page leaves a response to its schema, which explains each field.
	maxExampleLines = 20
)

// TestAPIPage renders the routes of the OpenAPI document into docs/http-api.md.
func TestAPIPage(t *testing.T) {
	t.Parallel()
	routes := loadRoutes(t)
	common := commonParameters(routes)
	index, sections := "\n| route | access | purpose |\n|---|---|---|\n", ""
	for _, tag := range routes[0].Spec.Tags {
		if tag.Name != internalTag {
			sections += fmt.Sprintf("\n### %s\n\n%s\n", tag.Name, tag.Description)
		}
		for _, r := range routes {
			if !slices.Contains(r.Operation.Tags, tag.Name) {
				continue
			}
			name, access := r.Method+" "+r.Path, "anyone"
			if r.Operation.Security != nil {
				access = slices.Collect(maps.Keys((*r.Operation.Security)[0]))[0]
			}
			isAlias := r.Operation.Deprecated || r.Method == http.MethodOptions
			if isAlias || tag.Name == internalTag {
				index += fmt.Sprintf("| `%s` | %s | %s |\n", name, access, r.Operation.Summary)
				continue
			}
			anchor, summary := anchors("# " + name)[0], r.Operation.Summary
			index += fmt.Sprintf("| [`%s`](#%s) | %s | %s |\n", name, anchor, access, summary)
			sections += fmt.Sprintf("\n#### %s\n\n%s\n%s%s", name,
				strings.TrimSpace(summary+". "+r.Operation.Description), parameters(r, common), renderExample(t, r))
		}
	}
	index += "\n### Common parameters\n" + parameterHeader + strings.Join(common, "")
	page := strings.ReplaceAll(index+sections, "](http-api.md#", "](#")
	testutil.GeneratedSection(t, "../docs/http-api.md", page, *update)
}

const parameterHeader = "\n| parameter | type | description |\n|---|---|---|\n"

// commonParameters returns the table rows that at least three routes have.
func commonParameters(routes []*routers.Route) (rows []string) {
	uses := map[string]int{}
	for _, r := range routes {
		for _, ref := range r.Operation.Parameters {
			row := parameterRow(ref.Value)
			if uses[row]++; uses[row] == 3 {
				rows = append(rows, row)
			}
		}
	}
	return rows
}

// parameters names the common parameters of a route, and describes the others.
func parameters(r *routers.Route, common []string) (text string) {
	var names, rows []string
	for _, ref := range r.Operation.Parameters {
		if row := parameterRow(ref.Value); slices.Contains(common, row) {
			names = append(names, "`"+ref.Value.Name+"`")
		} else {
			rows = append(rows, row)
		}
	}
	if names != nil {
		text = "\n[Common parameters](#common-parameters): " + strings.Join(names, ", ") + ".\n"
	}
	if rows != nil {
		text += parameterHeader + strings.Join(rows, "")
	}
	return text
}

func parameterRow(p *openapi3.Parameter) string {
	schema := p.Schema.Value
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
	return fmt.Sprintf("| `%s` | %s | %s |\n", p.Name, strings.Join(kind, ", "), description)
}

func renderExample(t *testing.T, r *routers.Route) string {
	t.Helper()
	target, requestBody := exampleRequest(t, r)
	status, response := successOf(r)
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
				description += fmt.Sprintf(" [Schema](%s).", ref)
				if strings.Count(body, "\n") >= maxExampleLines {
					body = ""
				}
			}
		case content.Example != nil:
			body = fmt.Sprint(content.Example)
		}
	}
	if body != "" {
		body = "\n```text\n" + strings.TrimSpace(body) + "\n```\n"
	}
	text := fmt.Sprintf("\n**%s** %s\n%s", status, description, body)
	if request == r.Method+" "+r.Path { // The heading has said that.
		return text
	}
	return fmt.Sprintf("\n```http\n%s\n```\n%s", request, text)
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
