package session

import (
	"cmp"
	"slices"

	"github.com/lookupd/lookupd/registry"
)

// declared is what one connection has registered. A declared channel's topic is
// declared too.
type declared struct {
	topics map[string][]string // channels by topic, sorted
	names  int                 // topics and channels
}

func (d *declared) has(name registry.Name) bool {
	channels, found := d.topics[name.Topic]
	if found && name.Channel != "" {
		_, found = slices.BinarySearch(channels, name.Channel)
	}
	return found
}

// includes reports whether d has all names of other.
func (d *declared) includes(other *declared) bool {
	for name := range other.all {
		if !d.has(name) {
			return false
		}
	}
	return true
}

// missing returns how many names add would add.
func (d *declared) missing(name registry.Name) (n int) {
	if !d.has(registry.Name{Topic: name.Topic}) {
		n++
	}
	if name.Channel != "" && !d.has(name) {
		n++
	}
	return n
}

func (d *declared) add(name registry.Name) {
	d.names += d.missing(name)
	if d.topics == nil {
		d.topics = make(map[string][]string)
	}
	channels := d.topics[name.Topic]
	if i, found := slices.BinarySearch(channels, name.Channel); name.Channel != "" && !found {
		channels = slices.Insert(channels, i, name.Channel)
	}
	d.topics[name.Topic] = channels
}

// remove withdraws a channel, or a topic with its channels. It returns the name
// and all others that went with it.
func (d *declared) remove(name registry.Name) []registry.Name {
	gone := []registry.Name{name}
	channels := d.topics[name.Topic]
	switch {
	case !d.has(name):
	case name.Channel == "":
		for _, channel := range channels {
			gone = append(gone, registry.Name{Topic: name.Topic, Channel: channel})
		}
		delete(d.topics, name.Topic)
		d.names -= len(gone)
	default:
		i, _ := slices.BinarySearch(channels, name.Channel)
		d.topics[name.Topic] = slices.Delete(channels, i, i+1)
		d.names--
	}
	return gone
}

// all calls yield with each name.
func (d *declared) all(yield func(registry.Name) bool) {
	for topic, channels := range d.topics {
		if !yield(registry.Name{Topic: topic}) {
			return
		}
		for _, channel := range channels {
			if !yield(registry.Name{Topic: topic, Channel: channel}) {
				return
			}
		}
	}
}

// compareNames sorts a topic before its channels.
func compareNames(a, b registry.Name) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Channel, b.Channel))
}
