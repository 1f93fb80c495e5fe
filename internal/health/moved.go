package health

import (
	"cmp"
	"fmt"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/text"
	"github.com/lookupd/lookupd/registry"
)

// MovedPause is the result of looking for a pause of lookupd on another nsqd than the one that lookupd paused. nsqd
// stores a pause with its data, so the pause survives a change of address or host name.
type MovedPause struct {
	From        api.PauseGroup
	NSQD        registry.ProducerID // NSQD is empty if the nsqds that have the topics could not be listed.
	HTTPAddress string
	Topics      []PausedTopic // Topics is empty only if Err is set.
	Err         error
}

// Finding reports the result under the rule "pauses".
func (m MovedPause) Finding() api.Finding {
	f := api.Finding{
		Rule: "pauses", Level: api.LevelUnknown, Subject: string(m.NSQD), Runbook: runbookURL + "TopicLeftPaused.md",
	}
	if m.Err != nil {
		f.What = fmt.Sprintf("not checked whether the pause on %s has moved to %s: %v",
			m.From.NSQD, cmp.Or(f.Subject, "another address"), m.Err)
		return f
	}
	f.Level = api.LevelCrit
	if m.From.State == api.PauseAway { // After so long, the pause is more likely an operator's.
		f.Level = api.LevelWarn
	}
	suspect := fmt.Sprintf("%s under a new address", m.From.NSQD)
	if m.NSQD == m.From.NSQD {
		suspect = fmt.Sprintf("the nsqd of host %s under a new host name", text.Quote(m.From.Hostname))
	}
	f.What = fmt.Sprintf("%s has %s paused; it may be %s, with a pause of lookupd",
		m.NSQD, text.Topics(len(m.Topics), []string{m.Topics[0].Name}), suspect)
	f.Impact = pauseImpact
	f.Advice = "the pause may also be an operator's. If it is not, " + UnpauseAdvice +
		" (the other finding has the prune command that ends it afterwards)"
	if len(m.Topics) > maxGroupTopics {
		f.Advice += fmt.Sprintf(". For the first %d topics", maxGroupTopics)
	}
	f.Command = UnpauseCommand(m.HTTPAddress, m.Topics[:min(len(m.Topics), maxGroupTopics)]...)
	f.Next = f.Advice + ": " + f.Command
	return f
}
