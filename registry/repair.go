package registry

// ChannelGap is a topic that lacks a wanted channel on one of its nsqds. If it has no channel there, the first consumer
// to subscribe takes all waiting messages, and the other channels miss them.
type ChannelGap struct {
	Topic string     `json:"topic"`
	NSQD  ProducerID `json:"nsqd"`
	At    int64      `json:"at"` // At is when the gap was opened, in Unix milliseconds.
	// Channel is one of the missing channels if the topic has other durable channels on the nsqd, and otherwise empty.
	Channel string `json:"channel,omitempty"`
	// Failure says why a repair has failed. It is empty if none was attempted.
	Failure string `json:"failure,omitempty"`
	// Repairing is set while the gap has a Repair.
	Repairing bool `json:"repairing,omitempty"`
}

// Repair is the unfinished work of closing a ChannelGap.
type Repair struct {
	Topic string
	// NSQD is the nsqd's current IDENTIFY data if it is Connected, and otherwise that from the start of the repair.
	NSQD      ProducerInfo
	Connected bool
	Index     uint64 // Index is the log entry that requested the repair.
	Hidden    bool   // Hidden is set while lookups of the topic omit the nsqd.
	// Pausing is set if lookupd may have paused the topic on the nsqd. PausingAt is since when, in Unix milliseconds.
	Pausing   bool
	PausingAt int64
	// Filling is set if lookupd may have created only some of the topic's first channels. Pausing implies that too.
	Filling bool
	// PausedByOther is set if Filling began under a pause of someone else, so that the messages may still be waiting.
	PausedByOther bool
	// Movable is set if the nsqd's hostname and ports identify it, so that its pause can follow it to a new address.
	Movable bool
	// Displaced is set if another host has taken the nsqd's ID. The repair is then not Connected, even if that host is.
	Displaced bool
}

// Leftover is what the registry keeps about a topic on an nsqd that has left, because the nsqd may return. If it has no
// Gap and no OptOuts, the registry only remembers that the topic had no durable channel there.
type Leftover struct {
	Topic   string
	NSQD    ProducerID
	Gap     bool  // Gap is set if a repair has not finished.
	Pause   bool  // Pause is set if that repair may have paused the topic.
	OptOuts int   // OptOuts is the number of channels that were deleted on the nsqd.
	LeftAt  int64 // LeftAt is when the nsqd left, in Unix milliseconds, or 0 if that is unknown.
}

// RepairStep is what an AdvanceRepair does. The numbers are stored and never change.
type RepairStep uint8

// The steps of a repair.
const (
	RepairList     RepairStep = 1 // Lookups return the nsqd from now on. The repair continues.
	RepairPause    RepairStep = 2 // The leader is about to pause the topic, so some leader must unpause it.
	RepairDone     RepairStep = 3 // The channels were created, which ends the repair.
	RepairUnneeded RepairStep = 4 // The nsqd lacks no channel or no longer has the topic, which ends the repair.
	RepairFailed   RepairStep = 5 // lookupd has no pause to undo. From cluster format 7 on, the leader retries later.
	// The following steps need cluster format 7.
	RepairFill RepairStep = 6 // The leader is about to create the first channels of a topic that someone else paused.
	RepairMove RepairStep = 7 // The nsqd has returned under a new address with the topic paused.
	// The following step needs cluster format 8.
	RepairResume RepairStep = 8 // The nsqd has only reconnected, so the topic wants no more channels than before.
)

// MaxRepairFailure is the maximum length of AdvanceRepair.Failure in bytes.
const MaxRepairFailure = 255

type (
	// RegisterAndRepair is the Register of a topic without a channel. If that opens a ChannelGap, it also requests a
	// Repair. Before cluster format 5 it is stored as a Register.
	RegisterAndRepair struct {
		Session  SessionID
		Producer ProducerID
		Topic    string
	}
	// AdvanceRepair is the leader's step in a repair, as that was at log index Index. It is refused unless it is
	// applied in Term, because a later leader may have paused the topic again. It needs cluster format 5.
	AdvanceRepair struct {
		Topic       string
		Producer    ProducerID
		Index, Term uint64
		Step        RepairStep
		Failure     string     // Failure is the reason for RepairFailed. It is empty if the leader declines the repair.
		Movable     bool       // Movable is the value that RepairPause gives to Repair.Movable from format 7 on.
		To          ProducerID // To is the nsqd's new ID for RepairMove.
		Hostname    string     // Hostname restricts the step to one host's repair from format 8 on, unless it is empty.
	}
	// RequireChannel is a CreateChannel after which every nsqd with the topic should have the channel. Before cluster
	// format 7 it is stored as a CreateChannel.
	RequireChannel CreateChannel
	// ConfirmOptOut is proposed by the leader: the channel that an nsqd unregistered at log index UnregisteredAt was
	// deleted there, and the nsqd was not shutting down. It needs cluster format 7.
	ConfirmOptOut struct {
		Name           Name
		Producer       ProducerID
		UnregisteredAt uint64
	}
	// Forget removes a Leftover, unless it has changed after log index ListedAt. It needs cluster format 8.
	Forget struct {
		Topic    string
		Producer ProducerID
		ListedAt uint64
	}
)

// Owner returns the peer that has the session.
func (c RegisterAndRepair) Owner() NodeID { return c.Session.Node }

// Owner returns "", because any peer may be the leader.
func (AdvanceRepair) Owner() NodeID { return "" }

// Owner returns "", because any peer may propose the command.
func (RequireChannel) Owner() NodeID { return "" }

// Owner returns "", because any peer may be the leader.
func (ConfirmOptOut) Owner() NodeID { return "" }

// Owner returns "", because any peer may propose the command.
func (Forget) Owner() NodeID { return "" }
