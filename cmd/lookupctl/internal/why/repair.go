package why

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/text"
	"github.com/lookupd/lookupd/registry"
)

// This file has the steps of Diagnose that concern channel repair.

// IsPausedByRepair reports whether the status attributes the pause of a topic on an nsqd to lookupd.
func IsPausedByRepair(s *api.Status, id registry.ProducerID, topic string) bool {
	return slices.ContainsFunc(s.Pauses, func(g api.PauseGroup) bool {
		return g.NSQD == id && !g.Displaced && slices.Contains(g.First, topic)
	})
}

// pauseProblems reports the selected topics that a repair has paused. Unlike Check, it omits those that the nsqd's
// statistics show to be unpaused.
func (e Evidence) pauseProblems() (found []Problem) {
	for _, g := range e.Status.Pauses {
		all := g.First
		p := Problem{Cause: CauseRepairPaused, Topic: e.Name.Topic, NSQDs: []registry.ProducerID{g.NSQD}}
		g.First = slices.DeleteFunc(slices.Clone(g.First), func(t string) bool {
			return e.Name.Topic != "" && t != e.Name.Topic
		})
		i := slices.IndexFunc(e.NSQDs, func(n NSQD) bool { return n.ID == g.NSQD && n.HTTPErr == nil })
		if i >= 0 && !g.Displaced { // Another host's statistics say nothing about this pause.
			topics := e.NSQDs[i].Last.ByName()
			g.HTTPAddress = e.NSQDs[i].HTTPAddress
			g.First = slices.DeleteFunc(g.First, func(t string) bool { return !topics[t].Paused })
			for _, t := range g.First {
				p.addWaiting(topics[t].Queued())
			}
		}
		switch g.Topics = len(g.First); {
		case g.Topics == 0, g.State == api.PauseAway:
			continue
		case g.State == api.PauseRepairing:
			p.Level, p.Next = api.LevelUnknown, "Run this command again: lookupd undoes the pause within seconds"
			p.What = fmt.Sprintf("lookupd has paused %s on %s to create channels", text.Topics(g.Topics, g.First),
				g.NSQD)
		default:
			if g.First[0] != all[0] { // The status has the age of the first topic's leftover only.
				g.LeftoverAgeMS = nil
			}
			f := health.DescribePause(&e.Status, g, e.Now)
			p.Level, p.What, p.Next, p.Command = f.Level, f.What, capitalize(f.Next), f.Command
		}
		found = append(found, p)
	}
	return found
}

// findGap returns one of the nsqds that has none of the topic's channels although lookupd knows some, and the index of
// its gaps in the status. That index is -1 if the status has none, as when consumers created the channels later.
func (p *paths) findGap(f *fault) (_ *NSQD, group int) {
	durable := len(p.durableChannels(f.Topic))
	for _, n := range f.nsqds {
		i := slices.IndexFunc(p.Status.Gaps, func(g api.GapGroup) bool {
			mayBeUnlisted := g.Topics > len(g.First) && durable > 0
			return g.NSQD == n.ID && g.Channel == "" && (mayBeUnlisted || slices.Contains(g.First, f.Topic))
		})
		isBare := len(n.Last.ByName()[f.Topic].Channels) == 0
		isAtRisk := i >= 0 || durable > 1
		if isAtRisk && isBare && !n.awaitsRepair(f.Topic) {
			return &n, i
		}
	}
	return nil, -1
}

// awaitsRepair reports whether lookups of a topic omit the nsqd until the leader has created the channels there.
func (n NSQD) awaitsRepair(topic string) bool { return n.Topics[topic] == registry.IsRepairing }

// adviseOnGap replaces the advice for a missing channel if one of the nsqds has none of the topic's channels. Starting
// a consumer would then make the other channels miss messages.
func (p *paths) adviseOnGap(problem *Problem, f *fault) {
	if !slices.ContainsFunc(f.nsqds, func(n NSQD) bool { return !n.awaitsRepair(f.Topic) }) {
		// An operator's pause and unpause would collide with those of the repair.
		problem.What += ". Lookups omit such an nsqd while lookupd looks for channels to create there"
		problem.Level, problem.Next = api.LevelUnknown, "Run this command again: that takes at most 30 s"
		return
	}
	n, i := p.findGap(f)
	if n == nil {
		return
	}
	problem.What += fmt.Sprintf(". %s has none of the topic's channels", n.ID)
	if i >= 0 {
		problem.What += "; " + health.ExplainGap(&p.Status, p.Status.Gaps[i])
	}
	problem.Next = capitalize(health.GapAdvice)
	if health.HasSharedAddress(&p.Status, n.ID) {
		problem.Next, problem.Command = problem.Next+": "+health.SharedAddressAdvice, ""
		return
	}
	if p.Topic == nil { // Only the diagnosis of a single topic knows all its channels.
		problem.Next, problem.Command = problem.Next+". For the commands, see", text.Command("why", f.Topic)
		return
	}
	var urls []string
	channels := p.Topic.MissingChannels[n.ID] // These exclude deleted and per-host channels.
	if len(channels) == 0 {
		channels = p.durableChannels(f.Topic)
	}
	for _, channel := range channels {
		urls = append(urls, text.NSQDURL(n.HTTPAddress, "create", registry.Name{Topic: f.Topic, Channel: channel}))
	}
	if name := (registry.Name{Topic: f.Topic}); n.Last.ByName()[f.Topic].Paused {
		problem.Next = "Create all the topic's channels on that nsqd before you unpause it"
	} else {
		urls = slices.Concat([]string{text.NSQDURL(n.HTTPAddress, "pause", name)}, urls,
			[]string{text.NSQDURL(n.HTTPAddress, "unpause", name)})
	}
	problem.Command = "curl -fsS --fail-early -X POST " + strings.Join(urls, " ")
}

// durableChannels returns those of the registry if the topic is selected, and otherwise those seen on any nsqd.
func (p *paths) durableChannels(topic string) []string {
	channels := p.topic(topic).channels
	if p.Topic != nil {
		channels = p.Topic.Channels
	}
	return slices.DeleteFunc(slices.Clone(channels), registry.IsEphemeral)
}

func capitalize(sentence string) string { return strings.ToUpper(sentence[:1]) + sentence[1:] }
