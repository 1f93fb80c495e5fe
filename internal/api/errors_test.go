package api_test

import (
	"encoding/json"
	"os"
	"testing"

	"github.com/lookupd/lookupd/internal/testutil"
)

// The schema is generated from the code, so it lists every error code.
func TestEveryErrorCodeIsDocumented(t *testing.T) {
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
	rows := testutil.TableRows(t, "../../docs/http-api.md")
	for _, code := range schema.Properties.Code.Enum {
		if rows[code] == nil {
			t.Errorf("docs/http-api.md lacks the error code %s", code)
		}
	}
}
