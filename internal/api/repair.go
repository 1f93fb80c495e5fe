package api

import "github.com/lookupd/lookupd/registry"

// SharedAddressReason is part of the reason for a failed repair if the nsqd's address leads to other nsqds too. The
// registry stores only the text of a failure, and peers of 0.6.0 read it, so it must not change.
const SharedAddressReason = "a shared address gets no changes"

// ChannelRepair is the part of the status that concerns topics without their channels.
type ChannelRepair struct {
	// Number of topics that have lacked a channel on an nsqd for more than 5 s. A topic counts once for each such nsqd,
	// up to 10,000 in total. It is absent if there are none.
	ChannelGaps int `json:"channel_gaps,omitempty"`
	// Those topics, in up to ten groups by nsqd and by whether they have other channels there, the oldest first.
	Gaps []GapGroup `json:"gaps,omitempty"`
	// Number of topics in `pauses` with the state `stuck`, including those that the list omits. Absent if none.
	StuckPauses int `json:"stuck_pauses,omitempty"`
	// The topics that channel repair may have paused and has not seen unpaused since, in up to ten groups by nsqd and
	// state. Stuck ones come first, and `away` ones last.
	Pauses []PauseGroup `json:"pauses,omitempty"`
}

// GapGroup lists the topics that lack channels on one nsqd.
type GapGroup struct {
	NSQD   registry.ProducerID `json:"nsqd"`   // ID of the nsqd that lacks channels of these topics.
	At     int64               `json:"at"`     // When the oldest of the gaps began, in Unix milliseconds.
	Topics int                 `json:"topics"` // Number of topics.
	First  []string            `json:"first"`  // Names of up to 100 topics, the oldest gap first.
	// A channel that the first topic lacks. It is absent if the topics have no durable channel on the nsqd at all.
	Channel string `json:"channel,omitempty"`
	// Why a topic's repair failed, for people. Only admins get the details. Absent if none was attempted.
	Failure   string `json:"failure,omitempty"`
	Repairing bool   `json:"repairing,omitempty"` // True if the repair of one of the topics has begun and not ended.
	// True if the repair failed because the nsqd's address leads to other nsqds too. A peer of 0.6.0 does not send it.
	Shared bool `json:"shared,omitempty"`
}

// PauseState says whether a pause by channel repair needs an operator's attention.
type PauseState string

// A pause is stuck once it is older than 10 s. It is away once it is older than 24 hours and the nsqd is not connected.
const (
	PauseStuck     PauseState = "stuck"
	PauseRepairing PauseState = "repairing"
	PauseAway      PauseState = "away"
)

// PauseGroup lists the topics that channel repair may have paused on one nsqd, and has not seen unpaused since.
type PauseGroup struct {
	NSQD        registry.ProducerID `json:"nsqd"`         // ID of the nsqd on which the topics may be paused.
	HTTPAddress string              `json:"http_address"` // HTTP address that the nsqd announces.
	Connected   bool                `json:"connected"`    // True if the nsqd is connected now.
	// Host name of the nsqd. A pause belongs to its host, so two groups can have the same ID.
	Hostname string `json:"hostname,omitempty"`
	// True if another host has taken the nsqd's ID. `connected` is then false, and `http_address` is that host's.
	Displaced bool `json:"displaced,omitempty"`
	// `repairing` for the first 10 s, and then `stuck`. It is `away` after 24 hours if the nsqd is not connected.
	State  PauseState `json:"state"`
	At     int64      `json:"at"`     // When the oldest of the pauses began, in Unix milliseconds.
	Topics int        `json:"topics"` // Number of topics.
	First  []string   `json:"first"`  // Names of up to 100 topics, the oldest pause first.
	// Milliseconds since the nsqd left, as /v1/leftovers has it for the first topic, or -1 if that is unknown. It is
	// absent if the nsqd is connected.
	LeftoverAgeMS *int64 `json:"leftover_age_ms,omitempty"`
}
