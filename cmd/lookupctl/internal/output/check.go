package output

import (
	"fmt"
	"strings"

	"github.com/lookupd/lookupd/internal/api"
)

// NagiosCodes are the numbers of the levels, both as exit codes of check and in its output.
var NagiosCodes = map[api.Level]int{api.LevelOK: 0, api.LevelWarn: 1, api.LevelCrit: 2, api.LevelUnknown: 3}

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
		for _, f := range check.Findings {
			if f.Level != api.LevelOK {
				line += "; " + f.What
			}
		}
		fmt.Fprintln(&b, "LOOKUPD", strings.ReplaceAll(escape(line), "|", "/")) // A bar would start performance data.
	default:
		fmt.Fprintln(&b, escape(check.Sentence))
		width := len(api.LevelCrit)
		for _, f := range check.Findings {
			width = max(width, len(f.Level))
		}
		for _, f := range check.Findings {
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
