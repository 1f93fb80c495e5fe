package diagnose

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"strings"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/registry"
)

// readDepartedTopics sets e.HadTopic. The registry forgets the topics of an nsqd that has left, but a peer can replay
// the recent events that removed them.
func (c Collector) readDepartedTopics(ctx context.Context, e *health.Evidence) error {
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
		line, err := lines.ReadString('\n')
		if err != nil {
			return err
		}
		switch field, value, _ := strings.Cut(strings.TrimSpace(line), ": "); {
		case field == "event" && value == "reset":
			return errors.New("the peer no longer has the events of that time")
		case field == "data":
			var event api.Changes
			if err := json.Unmarshal([]byte(value), &event); err != nil {
				return err
			}
			for _, change := range event.Changes {
				if change.Topic == c.Name.Topic && change.NSQD != "" {
					had[change.NSQD] = true
				}
			}
			since = event.Index
		}
	}
	e.HadTopic = had
	return nil
}
