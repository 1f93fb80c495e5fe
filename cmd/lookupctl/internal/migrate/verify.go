package migrate

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/backup"
	"github.com/lookupd/lookupd/internal/periodic"
	"github.com/lookupd/lookupd/internal/text"
	"github.com/lookupd/lookupd/registry"
)

// Verify waits until lookupd returns all that the nsqlookupds return, and reports the number of topics.
// It compares each topic once, and then rechecks only those that differed. A deadline of ctx limits all of that.
// Without one, the first pass takes as long as it needs, and the rechecks get connectTimeout.
func (m *Migration) Verify(ctx context.Context) (topics int, _ error) {
	_, hasDeadline := ctx.Deadline()
	if _, _, err := m.Lookupd.Status(ctx); err != nil { // Even without topics, the other side must be a lookupd.
		return 0, err
	}
	pending, err := m.oldTopics(ctx)
	if err != nil {
		return 0, err
	}
	topics = len(pending)
	var differing []string // the topics that the current pass has found to differ
	var gaps []gap
	var result error            // the outcome of the last complete pass
	var failure error           // the last error that interrupted a pass
	var missing []backup.Change // the names that the first pass has not found in lookupd
	var withheld Unconfirmed
	lastProgress := time.Now()
	for backoff := minBackoff; ; backoff = min(2*backoff, maxBackoff) {
		pairs, err := m.scan(ctx, pending)
		if firstPass := result == nil; firstPass && len(pairs) > 0 {
			lastProgress = time.Now()
			for _, p := range pairs {
				missing = append(missing, p.missingNames()...)
			}
		}
		for _, p := range pairs {
			if found := p.gaps(); len(found) > 0 {
				differing, gaps = append(differing, p.name), append(gaps, found...)
			}
		}
		retryWasCutOff := failure != nil && len(pairs) == 0 && ctx.Err() != nil
		switch pending = pending[len(pairs):]; {
		case retryWasCutOff: // The earlier failure names the cause, whereas err blames whichever request was open.
		case err != nil: // The pass resumes at the topic that failed.
			failure = fmt.Errorf("%d of %d topics are not compared yet: %w", len(pending), topics, err)
		case len(gaps) == 0:
			return topics, nil
		default:
			if result == nil && len(missing) > 0 { // This reads all nsqds, so the rechecks do not repeat it.
				withheld, _ = m.findWithheld(ctx, missing) // After a failure, the usual advice leads to import's own.
			}
			result, pending = describeGaps(gaps, withheld), differing
			differing, gaps = nil, nil
		}
		if !hasDeadline && time.Since(lastProgress) > connectTimeout || !periodic.Sleep(ctx, backoff) {
			return topics, cmp.Or(result, failure)
		}
	}
}

// gap is a name or an nsqd that the nsqlookupds return and lookupd does not.
type gap struct {
	what, advice string
	name         registry.Name // name is the zero value for an nsqd.
}

const (
	absentAdvice   = "Run 'lookupctl migrate import' and 'lookupctl migrate add' again."
	withheldAdvice = "The import leaves out a channel that it finds on no nsqd, unless the plan names it. " +
		"Run 'lookupctl migrate plan' again, and then delete the channel in each nsqlookupd, or repeat the import."
)

var hiddenAdvice = map[registry.NSQDState]string{
	registry.IsDrained: "Stop a drained nsqd when 'lookupctl nsqd drain --wait' says that you can, " +
		"or use it again with 'lookupctl nsqd undrain'.",
	registry.IsTombstoned: "A tombstone expires after -tombstone-lifetime: retry then.",
	registry.IsSilent:     "A silent nsqd sends no pings: check its host and its network.",
	registry.IsRepairing:  "A channel repair hides an nsqd for 30 s at most: retry.",
}

// missingNames skips ephemeral names, because nsqlookupd keeps some that no nsqd has any more.
func (p topicPair) missingNames() []backup.Change {
	return backup.Creations(p.current, p.old.Durable())
}

func (p topicPair) gaps() (gaps []gap) {
	for _, c := range p.missingNames() {
		gaps = append(gaps, gap{what: text.Name(c.Name()), advice: absentAdvice, name: c.Name()})
	}
	states := map[string]registry.NSQDState{}
	for _, n := range p.state.Producers {
		if !n.Tombstoned {
			states[string(n.ID)] = registry.IsFound
		}
	}
	for _, n := range p.state.Hidden {
		states[string(n.ID)] = n.State
	}
	for _, id := range union(p.oldNSQDs, nil) {
		what := fmt.Sprintf("nsqd %s of topic %s", id, p.name)
		if state, registered := states[id]; !registered {
			gaps = append(gaps, gap{what: what, advice: absentAdvice})
		} else if state != registry.IsFound {
			gaps = append(gaps, gap{what: what + " is " + string(state), advice: hiddenAdvice[state]})
		}
	}
	return gaps
}

func describeGaps(gaps []gap, withheld Unconfirmed) error {
	const maxLines = 20
	var lines, advice []string
	isWithheld := withheld.set()
	for _, g := range gaps {
		if isWithheld[g.name] {
			g.what, g.advice = g.what+" was found on no nsqd", withheldAdvice
		}
		lines, advice = append(lines, g.what), append(advice, g.advice)
	}
	return fmt.Errorf("lookupd lacks %s that the nsqlookupds have:\n  %s\n%s\n"+
		"If the difference is intended, run 'lookupctl migrate cutover --force'", text.Plural(len(gaps), "item"),
		strings.Join(lines[:min(len(lines), maxLines)], "\n  "), strings.Join(union(advice, nil), "\n"))
}
