package scenario

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// In this log server a responds, b is frozen, and c has restarted without nsqd noticing.
const sampleLog = `00.000000 INFO: LOOKUP(a:1): adding peer
00.001000 INFO: LOOKUP connecting to a:1
00.002000 ERROR: no available nsqlookupd to query for channels to pre-create for topic early
00.301000 INFO: LOOKUPD(a:1): peer info {TCPPort:1}
00.302000 INFO: LOOKUPD(a:1): REGISTER t old
00.502000 INFO: LOOKUP(b:1): adding peer
00.503000 INFO: LOOKUP connecting to b:1
01.503000 ERROR: LOOKUPD(b:1): IDENTIFY - i/o timeout
01.504000 INFO: LOOKUPD(a:1): channel REGISTER t new
01.505000 INFO: LOOKUPD(b:1): channel REGISTER t new
01.506000 INFO: LOOKUP connecting to b:1
02.506000 ERROR: LOOKUPD(b:1): IDENTIFY - i/o timeout
02.507000 INFO: LOOKUPD(c:1): channel REGISTER t new
02.508000 ERROR: LOOKUPD(c:1): REGISTER t new - EOF
02.509000 INFO: LOOKUPD(a:1): channel REGISTER t last
`

func parseSample(t *testing.T) *nsqdLog {
	t.Helper()
	l := &nsqdLog{}
	for line := range strings.Lines(sampleLog) {
		if err := l.parse("[nsqd] 2025/01/02 03:04:" + line); err != nil {
			t.Fatal(err)
		}
	}
	return l
}

func TestLogShowsWhatServersAcknowledged(t *testing.T) {
	l := parseSample(t)
	restart := time.Date(2025, 1, 2, 3, 4, 1, 0, time.Local)
	for _, test := range []struct {
		name, server, channel string
		since                 time.Time
		want                  bool
	}{
		{"during the greeting", "a:1", "old", time.Time{}, true},
		{"before the server's restart", "a:1", "old", restart, false},
		{"after the server's restart", "a:1", "new", restart, true},
		{"nsqd had to connect first", "b:1", "new", time.Time{}, false},
		{"the command failed", "c:1", "new", time.Time{}, false},
		{"the command is in flight", "a:1", "last", time.Time{}, false},
	} {
		if got := l.acknowledged(test.server, channel{"t", test.channel}, test.since); got != test.want {
			t.Errorf("%s: acknowledged is %v, want %v", test.name, got, test.want)
		}
	}
}

func TestLogShowsGreeting(t *testing.T) {
	l := parseSample(t)
	if !slices.Equal(l.blindTopics, []string{"early"}) {
		t.Errorf("topics created without servers: %v, want early", l.blindTopics)
	}
	if _, ok := l.identified("b:1"); ok {
		t.Error("the frozen server counts as identified")
	}
	// The frozen server and the longest wait, 300 ms, do not count.
	if got, want := l.greetingWait([]string{"a:1"}), 202*time.Millisecond; got != want {
		t.Errorf("waited for %v, want %v", got, want)
	}
}
