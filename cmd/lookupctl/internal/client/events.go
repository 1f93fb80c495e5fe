package client

import (
	"bufio"
	"strings"
)

// Event is one server-sent event of /v1/events.
type Event struct {
	ID    string
	Reset bool   // Reset is true if the peer no longer has the changes before this event.
	Data  string // Data is an api.Changes in JSON.
}

// ReadEvent returns the next event of a stream. lookupd sends the data as the last line of an event.
func ReadEvent(stream *bufio.Reader) (Event, error) {
	var event Event
	for {
		line, err := stream.ReadString('\n')
		if err != nil {
			return Event{}, err
		}
		switch field, value, _ := strings.Cut(strings.TrimRight(line, "\r\n"), ": "); field {
		case "event":
			event.Reset = value == "reset"
		case "id":
			event.ID = value
		case "data":
			event.Data = value
			return event, nil
		}
	}
}
