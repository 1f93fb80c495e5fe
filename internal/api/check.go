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
	Sentence string    `json:"sentence"`
	Status   string    `json:"status"` // Status repeats the sentence of GET /v1/status.
	Level    Level     `json:"level"`  // Level is the level of the most severe finding.
	SeenBy   string    `json:"seen_by"`
	Findings []Finding `json:"findings"` // Findings is sorted with the most severe first.
}

// Finding is one result of a check rule. A rule that passes has a single finding with LevelOK, which may
// carry advice.
type Finding struct {
	Rule    string `json:"rule"`
	Level   Level  `json:"level"`
	Subject string `json:"subject,omitempty"` // Subject is the name of the affected peer or the ID of the nsqd.
	What    string `json:"what"`
	SinceMS *int64 `json:"since_ms,omitempty"` // SinceMS is how long the problem has lasted, if that is known.
	Impact  string `json:"impact,omitempty"`
	Next    string `json:"next,omitempty"`    // Next tells the operator what to do. It ends with Command, if set.
	Advice  string `json:"advice,omitempty"`  // Advice is Next without Command. It is set only if Command is.
	Command string `json:"command,omitempty"` // Command is a shell command that helps with the problem.
	Runbook string `json:"runbook,omitempty"` // Runbook is the URL of the page that explains the problem.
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
		c.Sentence = fmt.Sprintf("%s %d critical, %d warnings.", c.Status, count[LevelCrit], count[LevelWarn])
	}
}
