package health

import (
	"slices"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/text"
)

// This file chooses the form of 'lookupctl prune' that forgets the pause of a departed nsqd.

// unknownLeftoverAge is the value of PauseGroup.LeftoverAgeMS if the registry has no record of when the nsqd left.
const unknownLeftoverAge int64 = -1

// setLeftoverAges sets LeftoverAgeMS in the groups of departed nsqds. It scans the leftovers only if there are any.
func setLeftoverAges(groups []api.PauseGroup, source RepairSource, now time.Time) {
	if !slices.ContainsFunc(groups, func(g api.PauseGroup) bool { return !g.Connected }) {
		return
	}
	leftovers := source.Leftovers()
	for i, g := range groups {
		if g.Connected {
			continue
		}
		ageMS := unknownLeftoverAge
		for _, l := range leftovers {
			if l.NSQD == g.NSQD && l.Topic == g.First[0] && l.LeftAt != 0 {
				ageMS = max(0, now.UnixMilli()-l.LeftAt)
			}
		}
		groups[i].LeftoverAgeMS = &ageMS
	}
}

// OlderThanFlag returns the flag with which prune includes a leftover of this age, and spares those of nsqds that have
// left much later.
func OlderThanFlag(ageMS int64) string {
	age := fromMillis(ageMS)
	if age < time.Second {
		return "--older-than=1ms" // The flag refuses 0s.
	}
	return "--older-than=" + text.Age(age)
}

// forgetAdvice says how to forget the pause of the first topic of a departed nsqd.
func forgetAdvice(g api.PauseGroup) string {
	subcommand := "prune"
	switch {
	case g.LeftoverAgeMS == nil: // The peer has not reported the age. prune itself names the flag then.
	case *g.LeftoverAgeMS == unknownLeftoverAge:
		subcommand += " --unknown"
	default:
		subcommand += " " + OlderThanFlag(*g.LeftoverAgeMS)
	}
	advice := "forget the pause (" + text.Command(subcommand, g.First[0]) + ")"
	if g.Topics > 1 {
		advice += " of each topic"
	}
	return advice + ". Try that with --dry-run first: in all topics with that prefix, " +
		"it can also forget other departed nsqds, and delete unused topics and channels"
}
