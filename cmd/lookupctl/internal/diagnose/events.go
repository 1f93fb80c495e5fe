package diagnose

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/why"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
)

// readDepartedTopics sets e.HadTopic. The registry forgets the topics of an nsqd that has left, but a peer can replay
// the recent events that removed them.
func (c Collector) readDepartedTopics(ctx context.Context, e *why.Evidence) error {
	since, until := e.DepartureIndexes()
	if until == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, c.Lookupd.Timeout)
	defer cancel()
	// A stream that is filtered by topic would not show when it has passed the last departure.
	response, err := c.Lookupd.Stream(ctx, api.PathEvents, "since", since)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	had, lines := map[registry.ProducerID]bool{}, bufio.NewReader(response.Body)
	for since < until {
		event, err := client.ReadEvent(lines)
		if err != nil {
			return err
		}
		if event.Reset {
			return errors.New("the peer no longer has the events of that time")
		}
		var entry api.Changes
		if err := json.Unmarshal([]byte(event.Data), &entry); err != nil {
			return err
		}
		for _, change := range entry.Changes {
			if change.Topic == c.Name.Topic && change.NSQD != "" {
				had[change.NSQD] = true
			}
		}
		since = entry.Index
	}
	e.HadTopic = had
	return nil
}
