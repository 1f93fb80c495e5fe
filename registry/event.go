package registry

// Event is one change that a log entry made to what the registry answers.
type Event struct {
	Index    uint64 // of the log entry
	Kind     EventKind
	Topic    string
	Channel  string
	Producer ProducerID
	Origin   NodeID // the peer whose batch held the command
}

// EventKind says what changed. Clients see it: kinds are added, and never renamed.
type EventKind string

// Kinds of events of a topic. An ephemeral topic or channel is also deleted with its last
// producer, which the event names then.
const (
	TopicCreated   EventKind = "topic_created"
	TopicDeleted   EventKind = "topic_deleted"
	ChannelCreated EventKind = "channel_created"
	ChannelDeleted EventKind = "channel_deleted"
	// ProducerAdded: lookups of the topic return the producer from now on, since it
	// registered the topic, is heard again, or is not tombstoned any more.
	ProducerAdded EventKind = "producer_added"
	// ProducerRemoved: they no longer return it. With its topic it goes without an event.
	ProducerRemoved EventKind = "producer_removed"
	Tombstoned      EventKind = "tombstoned"
	TombstoneEnded  EventKind = "tombstone_ended"
)

// Kinds of events of an nsqd. They have no topic.
const (
	// NSQDAdded: publishers can use it from now on, or are told other data of it.
	NSQDAdded EventKind = "nsqd_added"
	// NSQDRemoved: it is gone, or silent.
	NSQDRemoved EventKind = "nsqd_removed"
	// NSQDDraining: publishers are to leave it.
	NSQDDraining EventKind = "nsqd_draining"
	// NSQDDrained: it is empty, and lookups leave it out too.
	NSQDDrained   EventKind = "nsqd_drained"
	NSQDUndrained EventKind = "nsqd_undrained"
	// NSQDAddressed: clients in a network reach it, or with AllNSQDs some nsqds, elsewhere from now on.
	NSQDAddressed EventKind = "nsqd_addressed"
)

// These kinds appear only in the history, because they change no lookup.
const (
	// TopicAcknowledged means that an operator has acknowledged the loss of the topic's last nsqd.
	TopicAcknowledged EventKind = "topic_acknowledged"
	// TopicWithdrawn means that the topic was deleted on its last nsqd.
	TopicWithdrawn EventKind = "topic_withdrawn"
	// ChannelsRepaired means that lookupd has created the topic's channels on an nsqd.
	ChannelsRepaired EventKind = "channels_repaired"
)

// These kinds concern the cluster itself, and appear only in the history.
const (
	// PeerJoined means that a peer was added to the cluster. The founders of a cluster have no such event.
	PeerJoined EventKind = "peer_joined"
	// PeerRemoved means that a peer was removed, by an operator or by the leader.
	PeerRemoved EventKind = "peer_removed"
	// LeaderElected means that another peer has become the leader, for whatever reason.
	LeaderElected EventKind = "leader_elected"
	// LeadershipTransferred means that an operator has moved the leadership to a peer.
	LeadershipTransferred EventKind = "leadership_transferred"
	// SnapshotRestored means that an operator has restored a backup.
	SnapshotRestored EventKind = "snapshot_restored"
	// ClusterRecovered means that the cluster was started again from the data of one peer, without the others.
	ClusterRecovered EventKind = "cluster_recovered"
)

// Past is what happened lately, as the state remembers it. Changes of one kind that follow each other
// closely are one Past.
type Past struct {
	First, Last  uint64 // indices of log entries
	Began, Ended int64  // Unix time in milliseconds, by the clocks of the peers that proposed them; to be shown only
	Kind         EventKind
	Count        int
	Topic        string // of the first change, as Channel
	Channel      string
	Producer     ProducerID // that changed, or that declared the names; "" if there were several
	By           string     // who asked for it over HTTP, "" if an nsqd or the cluster did
	Origin       NodeID     // the peer through which the first change came
	Member       NodeID     // Member is the peer that an event of the cluster concerns.
}
