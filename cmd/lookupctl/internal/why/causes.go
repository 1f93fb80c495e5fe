package why

import (
	"cmp"
	"slices"

	"github.com/lookupd/lookupd/internal/api"
)

// Cause is the stable code of a diagnosis. Scripts depend on the codes, so they may be added but never renamed.
// docs/diagnosis.md explains each one.
type Cause string

// These causes describe a diagnosis that has no findings.
const (
	CauseNone         Cause = "none"
	CauseTopicRetired Cause = "topic_retired"
)

// These causes concern the cluster or a whole nsqd.
const (
	CauseNoQuorum         Cause = "no_quorum"
	CausePeersDisagree    Cause = "peers_disagree"
	CauseNSQDUnhealthy    Cause = "nsqd_unhealthy"
	CauseNSQDGone         Cause = "nsqd_gone"
	CauseNSQDRefused      Cause = "nsqd_refused"
	CauseNSQDUnregistered Cause = "nsqd_unregistered"
	CauseNSQDSilent       Cause = "nsqd_silent"
	CauseNSQDDrained      Cause = "nsqd_drained"
	CauseAddressShared    Cause = "address_shared"
	CauseAddressLoopback  Cause = "address_loopback"
	CauseAddressWrong     Cause = "address_wrong"
	CauseNSQDHangs        Cause = "nsqd_hangs"
	CauseNSQDUnreachable  Cause = "nsqd_unreachable"
	CauseRepairPaused     Cause = "repair_paused"
	CauseChannelsSkipped  Cause = "channels_skipped"
	CauseStatsUnavailable Cause = "stats_unavailable"
	CauseNSQDLeft         Cause = "nsqd_left"
)

// These causes concern a topic or a channel.
const (
	CauseTopicUnknown         Cause = "topic_unknown"
	CauseTopicDeleted         Cause = "topic_deleted"
	CauseTopicUnregistered    Cause = "topic_unregistered"
	CauseTopicLost            Cause = "topic_lost"
	CauseTopicUnused          Cause = "topic_unused"
	CauseTopicTombstoned      Cause = "topic_tombstoned"
	CauseTopicPaused          Cause = "topic_paused"
	CauseConsumerRefused      Cause = "consumer_refused"
	CauseTopicMisspelled      Cause = "topic_misspelled"
	CauseNoChannel            Cause = "no_channel"
	CauseChannelMissing       Cause = "channel_missing"
	CauseChannelUnregistered  Cause = "channel_unregistered"
	CauseChannelPaused        Cause = "channel_paused"
	CauseChannelAbandoned     Cause = "channel_abandoned"
	CauseNoConsumer           Cause = "no_consumer"
	CauseConsumerElsewhere    Cause = "consumer_elsewhere"
	CauseConsumerReconnecting Cause = "consumer_reconnecting"
	CauseConsumerNotReady     Cause = "consumer_not_ready"
	CauseMaxInFlightLow       Cause = "max_in_flight_low"
	CauseMessagesTimeOut      Cause = "messages_time_out"
	CauseMessagesRequeued     Cause = "messages_requeued"
	CauseMessagesDropped      Cause = "messages_dropped"
	CauseBacklogGrowing       Cause = "backlog_growing"
	CauseNoProgress           Cause = "no_progress"
)

// Causes lists all causes in the order of a message's path.
var Causes = []Cause{
	CauseNone, CauseTopicRetired,

	CauseNoQuorum, CausePeersDisagree, CauseNSQDUnhealthy,
	CauseNSQDGone, CauseNSQDRefused, CauseNSQDUnregistered, CauseNSQDSilent,
	CauseNSQDDrained, CauseAddressShared, CauseAddressLoopback, CauseAddressWrong, CauseNSQDHangs,
	CauseNSQDUnreachable, CauseRepairPaused, CauseChannelsSkipped, CauseStatsUnavailable, CauseNSQDLeft,

	CauseTopicUnknown, CauseTopicDeleted, CauseTopicUnregistered, CauseTopicLost, CauseTopicUnused,
	CauseTopicTombstoned, CauseTopicPaused, CauseConsumerRefused, CauseTopicMisspelled,
	CauseNoChannel, CauseChannelMissing, CauseChannelUnregistered,
	CauseChannelPaused, CauseChannelAbandoned, CauseNoConsumer, CauseConsumerElsewhere, CauseConsumerReconnecting,
	CauseConsumerNotReady, CauseMaxInFlightLow, CauseMessagesTimeOut, CauseMessagesRequeued, CauseMessagesDropped,
	CauseBacklogGrowing, CauseNoProgress,
}

func compareCauses(a, b Cause) int {
	return cmp.Compare(slices.Index(Causes, a), slices.Index(Causes, b))
}

// isUpstream reports whether the cause lies with the cluster or an nsqd, and so may explain problems of channels.
func (c Cause) isUpstream() bool { return compareCauses(c, CauseTopicUnknown) < 0 }

// isFailedLookup reports whether the cause is something that lookupd itself has told a consumer.
func (c Cause) isFailedLookup() bool { return c == CauseConsumerRefused || c == CauseTopicMisspelled }

func worse(a, b api.Level) api.Level { return slices.MaxFunc([]api.Level{a, b}, api.CompareLevels) }
