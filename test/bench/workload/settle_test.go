package workload

import "testing"

func TestCheckLookup(t *testing.T) {
	for body, valid := range map[string]bool{
		`{"channels":["channel-0"],"producers":[{"hostname":"b"},{"hostname":"a"}]}`: true,
		`{"channels":["channel-0"],"producers":[{"hostname":"a"},{"hostname":"a"}]}`: false,
		`{"channels":["channel-0"],"producers":[{"hostname":"a"}]}`:                  false,
		`{"channels":[],"producers":[{"hostname":"a"},{"hostname":"b"}]}`:            false,
		`{"channels":["channel-0"],"producers":[{"hostname":"a"},{"hostname":"b"}`:   false,
	} {
		if err := checkLookup(body, []string{"a", "b"}); (err == nil) != valid {
			t.Errorf("%s: got %v, want valid = %v", body, err, valid)
		}
	}
}
