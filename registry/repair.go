package registry

// ChannelGap is a topic that has durable channels in the registry, but none on one of its nsqds. The first consumer to
// subscribe there takes all waiting messages, and the other channels miss them.
type ChannelGap struct {
	Topic string     `json:"topic"`
	NSQD  ProducerID `json:"nsqd"`
	At    int64      `json:"at"` // At is when the nsqd registered the topic, in Unix milliseconds.
	// Failure says why a repair has failed. It is empty if none was attempted.
	Failure string `json:"failure,omitempty"`
	// Repairing is set while the leader still tries to close the gap.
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
}

// RepairStep is what an AdvanceRepair does. The numbers are stored and never change.
type RepairStep uint8

// The steps of a repair.
const (
	RepairList     RepairStep = 1 // Lookups return the nsqd from now on. The repair continues.
	RepairPause    RepairStep = 2 // The leader is about to pause the topic, so some leader must unpause it.
	RepairDone     RepairStep = 3 // The channels were created. This and the following steps end the repair.
	RepairUnneeded RepairStep = 4 // The nsqd has a channel of its own, or no longer has the topic.
	RepairFailed   RepairStep = 5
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
	// AdvanceRepair is the leader's step in the repair that was requested at log index Index. It is refused unless it
	// is applied in Term, because a later leader may have paused the topic again. It needs cluster format 5.
	AdvanceRepair struct {
		Topic       string
		Producer    ProducerID
		Index, Term uint64
		Step        RepairStep
		Failure     string // Failure is the reason for RepairFailed.
	}
)

// Owner returns the peer that has the session.
func (c RegisterAndRepair) Owner() NodeID { return c.Session.Node }

// Owner returns "", because any peer may be the leader.
func (AdvanceRepair) Owner() NodeID { return "" }
