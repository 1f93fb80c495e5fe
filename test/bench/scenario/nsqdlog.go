package scenario

import (
	"bytes"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"
)

// loopLine matches what nsqd logs in the loop that talks to its lookup servers. The loop sends one command at a time
// and logs it first, so the next line of the loop shows when and how the command ended.
var loopLine = regexp.MustCompile(`^\[nsqd\] (\S+ \S+) (\w+): LOOKUP(?:D?\((\S+)\): (.*)| (connecting) to (\S+))`)

// loopEvent is one line of that loop.
type loopEvent struct {
	at     time.Time
	server string // The TCP address.
	text   string
	failed bool // The line reports that the previous command has failed.
}

// isNotification reports whether nsqd sends a new or deleted name. It does that only after it has greeted all servers.
func (e loopEvent) isNotification() bool {
	return strings.HasPrefix(e.text, "topic ") || strings.HasPrefix(e.text, "channel ")
}

func (e loopEvent) registers(c channel) bool {
	return !e.failed && strings.TrimPrefix(e.text, "channel ") == "REGISTER "+c.topic+" "+c.name
}

// nsqdLog is the evidence in the log of one nsqd process.
type nsqdLog struct {
	offset int64 // How much of the file has been parsed.
	events []loopEvent
	// blindTopics were created before nsqd knew the HTTP address of any server.
	blindTopics []string
}

// update parses the complete lines that the file has gained.
func (l *nsqdLog) update(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := f.Seek(l.offset, io.SeekStart); err != nil {
		return err
	}
	text, err := io.ReadAll(f)
	if err != nil {
		return err
	}
	text = text[:bytes.LastIndexByte(text, '\n')+1]
	l.offset += int64(len(text))
	return l.parse(string(text))
}

func (l *nsqdLog) parse(text string) error {
	const blind = "no available nsqlookupd to query for channels to pre-create for topic "
	for line := range strings.Lines(text) {
		if _, topic, ok := strings.Cut(line, blind); ok {
			l.blindTopics = append(l.blindTopics, strings.TrimSpace(topic))
		}
		m := loopLine.FindStringSubmatch(line)
		if m == nil {
			continue
		}
		at, err := time.ParseInLocation("2006/01/02 15:04:05.000000", m[1], time.Local)
		if err != nil {
			return err
		}
		l.events = append(l.events, loopEvent{at: at, server: m[3] + m[6], text: m[4] + m[5], failed: m[2] == "ERROR"})
	}
	return nil
}

// greeting returns the events from nsqd's start up to its first notification, or nil if there has been none yet.
func (l *nsqdLog) greeting() []loopEvent {
	if i := slices.IndexFunc(l.events, loopEvent.isNotification); i >= 0 {
		return l.events[:i+1]
	}
	return nil
}

// identified returns when a server first responded to IDENTIFY. nsqd requests /channels only from servers that have.
func (l *nsqdLog) identified(server string) (at time.Time, ok bool) {
	for _, e := range l.events {
		if e.server == server && strings.HasPrefix(e.text, "peer info") {
			return e.at, true
		}
	}
	return time.Time{}, false
}

// sent reports whether nsqd has sent any server a REGISTER for the channel since the given time.
func (l *nsqdLog) sent(c channel, since time.Time) bool {
	return slices.ContainsFunc(l.events, func(e loopEvent) bool { return e.registers(c) && e.at.After(since) })
}

// acknowledged reports whether a server has responded to a REGISTER for the channel that was sent since the given time.
func (l *nsqdLog) acknowledged(server string, c channel, since time.Time) bool {
	for i := 1; i < len(l.events); i++ {
		command, next := l.events[i-1], l.events[i]
		if command.server == server && command.registers(c) && command.at.After(since) &&
			!next.failed && next.text != "connecting" {
			return true
		}
	}
	return false
}

// greetingWait returns how long nsqd waited for the given servers during its greeting. It leaves out the longest
// single wait, which a pause of the machine can cause. A server that makes nsqd wait for commits causes several.
func (l *nsqdLog) greetingWait(servers []string) time.Duration {
	var total, longest time.Duration
	events := l.greeting()
	for i := 1; i < len(events); i++ {
		if slices.Contains(servers, events[i-1].server) {
			wait := events[i].at.Sub(events[i-1].at)
			total, longest = total+wait, max(longest, wait)
		}
	}
	return total - longest
}
