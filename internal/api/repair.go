package api

import "github.com/lookupd/lookupd/registry"

// ChannelRepair is the part of the status that concerns topics without their channels. Each list has at most ten
// entries.
type ChannelRepair struct {
	// ChannelGaps counts the topics that have lacked a channel on an nsqd for more than 5 s, once for each such nsqd
	// and up to 10,000. Gaps groups them by nsqd and by whether they have other channels there, the oldest first.
	ChannelGaps int        `json:"channel_gaps,omitempty"`
	Gaps        []GapGroup `json:"gaps,omitempty"`
	// StuckPauses counts the topics in the state PauseStuck. Pauses is sorted by state, in the order of the constants.
	StuckPauses int          `json:"stuck_pauses,omitempty"`
	Pauses      []PauseGroup `json:"pauses,omitempty"`
}

// GapGroup lists the topics that lack channels on one nsqd.
type GapGroup struct {
	NSQD   registry.ProducerID `json:"nsqd"`
	At     int64               `json:"at"` // At is when the oldest gap began, in Unix milliseconds.
	Topics int                 `json:"topics"`
	First  []string            `json:"first"` // First names up to 100 of the topics.
	// Channel is one that the first topic lacks. It is empty if the topics have no durable channel on the nsqd.
	Channel string `json:"channel,omitempty"`
	// Failure says why the repair of one of the topics failed. It may quote the nsqd's HTTP response.
	Failure string `json:"failure,omitempty"`
	// Repairing is set if the repair of one of the topics has begun and not ended.
	Repairing bool `json:"repairing,omitempty"`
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
	NSQD        registry.ProducerID `json:"nsqd"`
	HTTPAddress string              `json:"http_address"` // HTTPAddress is the address that the nsqd announces.
	Connected   bool                `json:"connected"`
	State       PauseState          `json:"state"`
	At          int64               `json:"at"` // At is when the oldest pause began, in Unix milliseconds.
	Topics      int                 `json:"topics"`
	First       []string            `json:"first"` // First names up to 100 of the topics.
}
