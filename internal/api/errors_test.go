package api_test

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
)

// The schema is generated from the code, so it lists every error code.
func TestEveryErrorCodeIsDocumented(t *testing.T) {
	page, err := os.ReadFile("../../docs/http-api.md")
	if err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile("../../docs/schema/error.json")
	if err != nil {
		t.Fatal(err)
	}
	var schema struct {
		Properties struct{ Code struct{ Enum []string } }
	}
	if err := json.Unmarshal(data, &schema); err != nil || len(schema.Properties.Code.Enum) == 0 {
		t.Fatalf("the schema lists no codes: %v", err)
	}
	_, table, _ := strings.Cut(string(page), "## Errors")
	for _, code := range schema.Properties.Code.Enum {
		if !strings.Contains(table, "`"+code+"`") {
			t.Errorf("docs/http-api.md lacks the error code %s", code)
		}
	}
}
