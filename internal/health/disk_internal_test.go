package health

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

func TestSlowDiskMatchesTheAlert(t *testing.T) {
	t.Parallel()
	alerts, err := os.ReadFile("../../deploy/prometheus/alerts.yml")
	want := fmt.Sprintf("rate(%[1]s_sum[%[2]vm]) / rate(%[1]s_count[%[2]vm]) > %[3]v "+
		"and increase(%[1]s_count[%[2]vm]) >= %[4]d for:",
		"lookupd_log_sync_duration_seconds", slowDiskWindow.Minutes(), slowDiskMean.Seconds(), slowDiskWrites)
	if err != nil || !strings.Contains(strings.Join(strings.Fields(string(alerts)), " "), want) {
		t.Errorf("alerts.yml lacks %q: %v", want, err)
	}
}

func TestSlowDiskFollowsRecentWrites(t *testing.T) {
	t.Parallel()
	var window WriteWindow
	now := time.Now()
	for _, step := range []struct {
		name       string
		writes     int
		took, idle time.Duration
		slow       bool
	}{
		{"one pause of the host", 1, 5 * time.Second, 0, false},
		{"a fast hour", 3600, time.Millisecond, 0, false},
		{"one slow minute", 60, 300 * time.Millisecond, 0, false},
		{"steadily slow", 240, 300 * time.Millisecond, 0, true},
		{"idle", 0, 0, 5 * time.Minute, false},
		{"at the threshold", 10, 200 * time.Millisecond, 0, false},
	} {
		for range step.writes {
			now = now.Add(time.Second)
			window.Add(now, step.took)
		}
		now = now.Add(step.idle)
		if got := window.Summary(now); isDiskSlow(got) != step.slow {
			t.Errorf("%s: got %+v, want slow: %v", step.name, got, step.slow)
		}
	}
}
