package check

import (
	"fmt"
	"strings"
)

// maxEvidence is how many requests, and how many commands, follow a violation.
const maxEvidence = 8

// evidence lists what has led to a wrong REGISTER or UNREGISTER in the log, one event in each line: the nsqd's last
// requests for the topic, and the last commands that its session has proposed for the topic or that have deleted any of
// it. The output of a failed merge gate is often all that is left of its round.
func (d *causes) evidence(l *Log, wrong Command, said declared) string {
	var requests, commands []string
	by := d.bounds.doneBy(wrong.Index)
	for _, s := range d.cs.of(said.producer, said.id, wrong.Index) {
		for _, op := range s.topics[said.name.Topic] {
			if op.Call <= by {
				requests = append(requests, describe(op))
			}
		}
	}
	for _, c := range l.Commands {
		if c.Index > wrong.Index {
			break
		}
		if name, deletes := c.deletes(); deletes && name.Topic == said.name.Topic {
			commands = append(commands, fmt.Sprintf("index %d: delete of %v", c.Index, name))
		}
		if other, ok := declaration(c.Command); ok && other.id == said.id && other.name.Topic == said.name.Topic {
			line := fmt.Sprintf("index %d: %v of %v", c.Index, other.kind, other.name)
			if c.Refused != nil {
				line += ", refused: " + c.Refused.Error()
			}
			commands = append(commands, line)
		}
	}
	var text strings.Builder
	for _, lines := range [][]string{requests, commands} {
		for _, line := range lines[max(0, len(lines)-maxEvidence):] {
			text.WriteString("\n        " + line)
		}
	}
	return text.String()
}
