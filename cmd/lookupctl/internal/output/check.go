package output

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/text"
)

// NagiosCodes are the numbers of the levels, both as exit codes of check and in its output.
var NagiosCodes = map[api.Level]int{api.LevelOK: 0, api.LevelWarn: 1, api.LevelCrit: 2, api.LevelUnknown: 3}

var headings = map[api.Level]string{api.LevelWarn: "Warning:", api.LevelCrit: "Critical:", api.LevelUnknown: "Unknown:"}

// Check prints findings in the format "json", "prometheus" or "nagios", or else as text.
func (p *Printer) Check(check api.Check, format string) {
	var b strings.Builder
	switch format {
	case JSON:
		_ = p.JSON(check) // Strings and integers always encode.
	case "prometheus":
		b.WriteString("# HELP lookupd_check What lookupctl check finds: 0 ok, 1 warning, 2 critical, 3 unknown.\n")
		b.WriteString("# TYPE lookupd_check gauge\n")
		label := strings.NewReplacer(`\`, `\\`, "\n", `\n`, `"`, `\"`).Replace
		for _, f := range check.Findings {
			// Prometheus rejects duplicate series. The findings are sorted, so this keeps the worst.
			series := fmt.Sprintf(`lookupd_check{rule="%s",subject="%s"}`, label(f.Rule), label(f.Subject))
			if !strings.Contains(b.String(), series) {
				fmt.Fprintln(&b, series, NagiosCodes[f.Level])
			}
		}
	case "nagios":
		line := []string{"OK", "WARNING", "CRITICAL", "UNKNOWN"}[NagiosCodes[check.Level]] + " - " + check.Sentence
		for _, f := range fold(check.Findings) {
			if f.Level != api.LevelOK {
				line += "; " + f.What
			}
		}
		fmt.Fprintln(&b, "LOOKUPD", strings.ReplaceAll(escape(line), "|", "/")) // A bar would start performance data.
	default:
		findings := fold(check.Findings)
		if p.MayGroup() {
			findings = foldPassed(foldSimilar(findings))
		}
		// The sentence describes only the peers, so it may say "Healthy" in spite of a finding.
		if len(findings) > 0 && headings[findings[0].Level] != "" && findings[0].What != check.Status {
			fmt.Fprintln(&b, headings[findings[0].Level], escape(findings[0].What))
		}
		fmt.Fprintln(&b, escape(check.Sentence))
		width := len(api.LevelCrit)
		for _, f := range findings {
			width = max(width, len(f.Level))
		}
		for _, f := range findings {
			fmt.Fprintf(&b, "%s%*s  %-12s  %s\n", p.colored(string(f.Level)), width-len(f.Level), "",
				escape(f.Rule), escape(f.What))
			for _, detail := range []string{f.Impact, f.Next} {
				if detail != "" {
					fmt.Fprintf(&b, "%*s-> %s\n", width+16, "", escape(detail))
				}
			}
		}
	}
	p.write(b.String())
}

// fold arranges findings for people. It merges the unknowns that have the same cause, and puts notes before the rules
// that have simply passed.
func fold(findings []api.Finding) []api.Finding {
	var problems, notes, passed []api.Finding
	rules := map[string][]string{}
	for _, f := range findings {
		switch {
		case f.IsNote():
			notes = append(notes, f)
		case f.Level == api.LevelOK:
			passed = append(passed, f)
		case f.Level != api.LevelUnknown:
			problems = append(problems, f)
		default:
			if rules[f.What] = append(rules[f.What], f.Rule); len(rules[f.What]) == 1 {
				problems = append(problems, f)
			}
		}
	}
	for i, f := range problems {
		if names := rules[f.What]; len(names) > 1 {
			problems[i].Rule = fmt.Sprintf("%d rules", len(names))
			problems[i].What += " (" + strings.Join(names, ", ") + ")"
		}
	}
	return slices.Concat(problems, notes, passed)
}

// foldSimilar shortens each large group of findings that have the same advice for different subjects to its first
// finding, and a line that names the other subjects. One fault often affects all nsqds.
func foldSimilar(findings []api.Finding) (folded []api.Finding) {
	const minGroupSize = 4
	type group struct {
		level              api.Level
		rule, impact, next string
	}
	groupOf := func(f api.Finding) group {
		return group{level: f.Level, rule: f.Rule, impact: f.Impact, next: strings.ReplaceAll(f.Next, f.Subject, "")}
	}
	subjects := map[group][]string{}
	for _, f := range findings {
		if g := groupOf(f); f.Subject != "" && !slices.Contains(subjects[g], f.Subject) {
			subjects[g] = append(subjects[g], f.Subject)
		}
	}
	isShown := map[group]bool{}
	for _, f := range findings {
		switch g := groupOf(f); {
		case f.Subject == "" || len(subjects[g]) < minGroupSize:
			folded = append(folded, f)
		case !isShown[g]:
			isShown[g] = true
			others := slices.SortedFunc(slices.Values(subjects[g][1:]), text.CompareNames)
			what := "likewise " + strings.Join(others, ", ") + "; -o wide shows each"
			folded = append(folded, f, api.Finding{Level: f.Level, Rule: f.Rule, What: what})
		}
	}
	return folded
}

// foldPassed replaces the rules that have nothing to say with one line, so that they do not scroll a problem away.
func foldPassed(findings []api.Finding) []api.Finding {
	hasPassed := func(f api.Finding) bool { return f.Level == api.LevelOK && !f.IsNote() && f.Next == "" }
	rest := slices.DeleteFunc(slices.Clone(findings), hasPassed)
	passed := len(findings) - len(rest)
	if passed < 2 {
		return findings
	}
	return append(rest, api.Finding{
		Level: api.LevelOK, Rule: fmt.Sprintf("%d rules", passed), What: "found nothing; -o wide lists them",
	})
}
