package api

import (
	"cmp"
	"fmt"
	"slices"
)

// Level is the severity of a finding.
type Level string

// The levels are listed from least to most severe. LevelUnknown means that a rule lacked the evidence to pass.
const (
	LevelOK      Level = "ok"
	LevelUnknown Level = "unknown"
	LevelWarn    Level = "warn"
	LevelCrit    Level = "crit"
)

// CompareLevels orders levels from the least to the most severe.
func CompareLevels(a, b Level) int {
	order := []Level{LevelOK, LevelUnknown, LevelWarn, LevelCrit}
	return cmp.Compare(slices.Index(order, a), slices.Index(order, b))
}

// Check is the response of GET /v1/check.
type Check struct {
	Sentence string    `json:"sentence"` // Summary for people. Do not parse it.
	Status   string    `json:"status"`   // The `sentence` of /v1/status.
	Level    Level     `json:"level"`    // Level of the most severe finding.
	SeenBy   string    `json:"seen_by"`  // Name of the responding peer.
	Findings []Finding `json:"findings"` // At least one finding for each rule, the most severe first.
}

// Finding is one result of a check rule. A rule that passes has a single finding with LevelOK, which may
// carry advice.
type Finding struct {
	Rule    string `json:"rule"`               // Name of the check rule.
	Level   Level  `json:"level"`              // Severity. `unknown` means that the rule lacked the evidence to pass.
	Subject string `json:"subject,omitempty"`  // Name of the affected peer, or ID of the affected nsqd.
	What    string `json:"what"`               // What the rule found, for people.
	SinceMS *int64 `json:"since_ms,omitempty"` // Milliseconds for which the problem has lasted, if known.
	Impact  string `json:"impact,omitempty"`   // What clients notice, for people.
	Next    string `json:"next,omitempty"`     // What to do, for people. It ends with `command`, if there is one.
	Advice  string `json:"advice,omitempty"`   // `next` without `command`. It is present only if `command` is.
	Command string `json:"command,omitempty"`  // A shell command that helps with the problem.
	Runbook string `json:"runbook,omitempty"`  // URL of the runbook.
	// What to do on an nsqd that has a shared address, and so gets no `command`, for people. Absent otherwise, and from
	// a peer of 0.6.0.
	ManualSteps string `json:"manual_steps,omitempty"`
	// True if the rule has found nothing, or does not apply. Peers of 0.6.0 do not send it, so judge by `level`.
	Passed bool `json:"passed,omitempty"`
}

// IsNote reports whether f belongs to a rule that passes, but has something to point out.
func (f Finding) IsNote() bool { return f.Level == LevelOK && f.Impact != "" }

// Add inserts a finding in order of severity and updates Level and Sentence.
func (c *Check) Add(f Finding) {
	c.Findings = append(c.Findings, f)
	slices.SortStableFunc(c.Findings, func(a, b Finding) int { return CompareLevels(b.Level, a.Level) })
	count := map[Level]int{}
	for _, finding := range c.Findings {
		count[finding.Level]++
	}
	c.Level, c.Sentence = c.Findings[0].Level, c.Status
	if count[LevelCrit]+count[LevelWarn] > 0 {
		noun := "warnings"
		if count[LevelWarn] == 1 {
			noun = "warning"
		}
		c.Sentence = fmt.Sprintf("%s %d critical, %d %s.", c.Status, count[LevelCrit], count[LevelWarn], noun)
	}
}
