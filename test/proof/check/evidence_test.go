package check

import (
	"strings"
	"testing"

	"github.com/lookupd/lookupd/test/proof/history"
)

func TestWrongRegisterComesWithEvidence(t *testing.T) {
	told := tellDeletionStory(func(t *tale, s *history.Session) { outlastDeletes(t, s, 2) })
	said := strings.Join(Witness(&told.h, &told.l).Violations, "\n")
	for _, want := range []string{"register t c at a", "index 4: delete of {t c}", "index 5: register of {t }"} {
		if !strings.Contains(said, want) {
			t.Errorf("the witness says %q, which lacks %q", said, want)
		}
	}
	if strings.Contains(said, "other") {
		t.Errorf("the witness says %q, which is partly about another topic", said)
	}
}
