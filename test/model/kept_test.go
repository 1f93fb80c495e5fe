package model_test

import (
	"fmt"
	"testing"
)

// keptSeed is a seed that once failed.
type keptSeed struct {
	seed uint64
	rule rule // rule is the rule that it broke.

	history string // history says what happens in it.
}

// keptSeeds has the seeds whose failure has led to a change of the oracle. docs/dev/testing.md says when to add one.
var keptSeeds = []keptSeed{
	{
		2931, ruleRevived,
		"The delayed session of a replaced host undoes a confirmed deletion.",
	},
	{
		5461, ruleRevived,
		"A delayed REGISTER undoes a confirmed deletion.",
	},
	{
		23124, ruleComplete,
		"A dead connection keeps a deleted topic and channel registered. Its end makes the next topic look resumed.",
	},
	{
		41116, ruleDeclined,
		"A peer that was cut off during a restart registers a stored topic late, and requests its default repair.",
	},
	{
		1001046, ruleSettled,
		"A pause follows its nsqd to a new address just before the 60 s end, and the repair needs a moment more.",
	},
	{
		179884952122269, ruleChannels,
		"A peer that cannot reach an nsqd lets a clone replace it, and drops a REGISTER that waits to undo a delete.",
	},
	{
		179884952123141, ruleIntent,
		"A peer reads a replaced host's IDENTIFY late, so a repair records its pause under the old host name.",
	},
	{
		179885009600647, ruleUnpaused,
		"An nsqd is cloned and shuts down while a repair has paused it. The leader ends the repair at the clone.",
	},
	{
		179885013921685, ruleDelivered,
		"An operator unpauses a topic just before a repair creates its first channel.",
	},
	{
		179885033625553, ruleSpread,
		"An nsqd without channels reconnects and then restarts, and gets a channel that lookupd knew at that start.",
	},
	{
		179885059220832, ruleRevived,
		"A channel's opt-outs go with its ephemeral topic. A delayed REGISTER creates it again, and it spreads.",
	},
	{
		179885084216045, ruleRevived,
		"A peer restores the names of a half-open connection after a channel was deleted on its last nsqd.",
	},
	{
		179885104208089, ruleConverged,
		"A channel goes with its ephemeral topic while a clone hides the nsqd, and that lasts until the end.",
	},
	{
		179885115716288, ruleChannels,
		"An nsqd reconnects, declares a recreated ephemeral topic, and then sends the earlier one's UNREGISTER.",
	},
	{
		179885129523399, ruleRegistered,
		"A connection returns after a clone has replaced it. The peer defers its channel, whose topic was deleted.",
	},
	{
		179885147510412, ruleReported,
		"The end of a stale session takes a deleted channel from a recreated topic.",
	},
	{
		179885147526396, ruleListing,
		"A peer commits a REGISTER that it has queued during an outage. nsqlookupd would list the name too.",
	},
	{
		179885147536454, ruleSpread,
		"The channels that overtake a leader's intent to pause are those of an earlier leader's repair.",
	},
	{
		179885147587512, ruleSpread,
		"An operator requires a deleted channel again while a lost peer still holds it.",
	},
	{
		179885218968374, ruleSpread,
		"An nsqd registers, unregisters and registers a channel within one commit. It must not count as old.",
	},
	{
		179885218996420, ruleSpread,
		"A peer takes a new host for a replaced one, whose unfinished repair then continues on the new host.",
	},
	{
		179885371339668, ruleRepaired,
		"A crashed host's half-open connection reopens its session just after the new nsqd has registered a topic.",
	},
	{
		179885890809371, ruleRegistered,
		"A peer loses its session in a partition, and restores a reused ephemeral topic one PING after the rest.",
	},
	{
		179885890847663, ruleDelivered,
		"An operator creates a channel that was deleted on an nsqd, while a dead connection keeps it registered.",
	},
	{
		179885890855113, ruleListing,
		"A peer queues a restore during an outage, and is frozen for 24 s before it can commit it.",
	},
	{
		179890159332155, ruleResponse,
		"A clone replaces the connection of an nsqd that waits for a REGISTER, and stops before the response.",
	},
	{
		179890240445186, ruleComplete,
		"An nsqd moves in the middle of a repair, and an operator unpauses the topic before the repair has followed.",
	},
}

func TestKeptSeedsPass(t *testing.T) {
	dir := stateDir(t)
	for _, kept := range keptSeeds {
		t.Run(fmt.Sprint(kept.seed), func(t *testing.T) {
			t.Parallel()
			if result := runHistory(t, kept.seed, dir, (*script).run); result.failure != nil {
				t.Errorf("%v\nit was kept for the rule %q: %s\n%s",
					result.failure, kept.rule, kept.history, result.story)
			}
		})
	}
}
