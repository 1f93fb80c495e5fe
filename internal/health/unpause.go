package health

import (
	"strings"

	"github.com/lookupd/lookupd/internal/text"
	"github.com/lookupd/lookupd/registry"
)

// UnpauseAdvice introduces an UnpauseCommand.
const UnpauseAdvice = "create the missing channels, except for those that belong to other hosts, and unpause"

// PausedTopic is a topic that is paused on an nsqd.
type PausedTopic struct {
	Name    string
	Missing []string // Missing has the channels that would miss the backlog if the topic were unpaused now.
}

// UnpauseCommand returns a shell command that creates the missing channels of each topic on the nsqd at an HTTP
// address, and then unpauses the topic. The command stops at the first failure.
func UnpauseCommand(address string, topics ...PausedTopic) string {
	var urls []string
	for _, topic := range topics {
		for _, channel := range topic.Missing {
			urls = append(urls, text.NSQDURL(address, "create", registry.Name{Topic: topic.Name, Channel: channel}))
		}
		urls = append(urls, text.NSQDURL(address, "unpause", registry.Name{Topic: topic.Name}))
	}
	return "curl -fsS --fail-early -X POST " + strings.Join(urls, " ")
}
