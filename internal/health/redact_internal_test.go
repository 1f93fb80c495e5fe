package health

import "testing"

func TestEachRuleIsPublicOrHasARedactedText(t *testing.T) {
	t.Parallel()
	for _, r := range rules {
		if r.isPublic == (r.redacted != "") {
			t.Errorf("the rule %s needs either isPublic or redacted", r.name)
		}
	}
}
