package registry

import "errors"

// Command is a change of the registry that the cluster agrees on. Its effect
// depends on the command and the state alone: no command carries a time.
type Command interface {
	// Owner returns the one peer that may give the command, "" if each may.
	Owner() NodeID
}

type (
	// OpenSession stores the producer's info and makes Session the one session
	// that the producer has on Session.Node. An older one is replaced; what the
	// peer holds for the producer stays held. Before cluster format 5, a new session
	// also adopts what other peers hold for the producer, up to MaxAdopted.
	OpenSession struct {
		Session  SessionID
		Producer ProducerInfo
		// StartTime is when the nsqd process started, in Unix seconds by its own clock, or 0 if that is unknown. From
		// cluster format 5 on, the command first closes the sessions that earlier processes of the nsqd have left.
		// It must therefore be 0 if such a process still responds.
		StartTime int64
	}
	// CloseSession ends Session unless a newer one of the producer is open on
	// the same peer; the peer then holds nothing more for the producer.
	CloseSession struct {
		Session  SessionID
		Producer ProducerID
	}
	// EndOrphan is the leader's CloseSession for a session whose peer is lost. It
	// is refused unless it is applied in Term, in which the leader decided it: a
	// later leader counts anew.
	EndOrphan struct {
		Session  SessionID
		Producer ProducerID
		Term     uint64
		// Lost is set if the nsqd was not seen to unregister anything. From cluster format 5 on, topics that only the
		// orphan held then count as lost, and not as deleted on the nsqd.
		Lost bool
	}
	// SuspendSession marks Session as silent: it no longer shows its producer.
	SuspendSession struct {
		Session  SessionID
		Producer ProducerID
	}
	// ResumeSession ends SuspendSession.
	ResumeSession struct {
		Session  SessionID
		Producer ProducerID
	}
	// Register makes the session's peer hold the topic, and the channel unless
	// it is "", for the producer.
	Register struct {
		Session        SessionID
		Producer       ProducerID
		Topic, Channel string
	}
	// Unregister lets go of the channel, or of the topic and all its channels
	// if Channel is "". The names stay.
	Unregister struct {
		Session        SessionID
		Producer       ProducerID
		Topic, Channel string
	}
	// Release is an Unregister that lookupd has decided on, so it is no evidence that the nsqd deleted the name. Before
	// cluster format 5 it is stored as an Unregister.
	Release Unregister
	// UnlessDeleted makes a command that creates a name conditional. The command is refused with ErrDeleted
	// if it would create a name that was deleted after log index After. Before cluster format 5 the condition is
	// dropped.
	UnlessDeleted struct {
		Command
		After uint64
	}
	// UnlessChanged makes a destructive command conditional. The command is refused with ErrConflict if its target has
	// changed after log index After, as store.View.LastChange defines that. Before cluster format 6 the condition is
	// dropped.
	UnlessChanged struct {
		Command
		After uint64
	}
	// UnlessCreated is a weaker UnlessChanged, which refuses the command only if its topic or channel came into
	// existence after log index After. Before cluster format 7 it is stored as an UnlessChanged.
	UnlessCreated UnlessChanged
	// CreateTopic, DeleteTopic, CreateChannel and DeleteChannel are HTTP writes.
	CreateTopic struct{ Topic string }
	// DeleteTopic removes the topic with its channels and registrations.
	DeleteTopic struct{ Topic string }
	// CreateChannel creates the topic too.
	CreateChannel struct{ Topic, Channel string }
	// DeleteChannel is refused with ErrChannelNotFound if there is none.
	DeleteChannel struct{ Topic, Channel string }
	// DeletePendingChannel is a DeleteChannel that also overrides the uncommitted REGISTERs of a channel that does not
	// exist yet. Before cluster format 7 it is stored as a DeleteChannel.
	DeletePendingChannel struct {
		Topic, Channel string
		// Listed is set if a peer has such a REGISTER. The command then succeeds as if the channel existed.
		Listed bool
	}
	// RelistTopic is a CreateTopic that also undoes deletions: peers register the topic and its channels again for the
	// connected nsqds that still have them. Before cluster format 7 it is stored as a CreateTopic.
	RelistTopic CreateTopic
	// Tombstone hides from Topic the producers whose broadcast address and HTTP
	// port are Node. Setting it again starts its time anew.
	Tombstone struct{ Topic, Node string }
	// EndTombstone ends the tombstone that was set at log index SetAt, and no
	// later one.
	EndTombstone struct {
		Topic    string
		Producer ProducerID
		SetAt    uint64
	}
	// SetDrain marks an nsqd, so that publishers leave it, or ends that. The mark belongs to
	// the address: it stays when the nsqd goes, until it is ended. It needs cluster format 2.
	SetDrain struct {
		Producer ProducerID
		On       bool
	}
	// FinishDrain is the leader's: the nsqd that was marked at log index SetAt is empty, so
	// lookups leave it out too. It does nothing if that mark was ended.
	FinishDrain struct {
		Producer ProducerID
		SetAt    uint64
	}
	// SetAddress sets where clients in a network reach an nsqd or, without a host, removes that. It
	// needs cluster format 3.
	SetAddress NetworkAddress
	// Prune deletes a channel, or a topic without channels if Channel is "". It does nothing if the name was
	// created, or an nsqd has had it, after log index ListedAt. It needs cluster format 4.
	Prune struct {
		Topic, Channel string
		ListedAt       uint64
	}
	// Acknowledge makes a lost topic no incident, unless it was lost after log index ListedAt. It needs cluster
	// format 4.
	Acknowledge struct {
		Topic    string
		ListedAt uint64
	}
	// ConfirmDeletion is proposed by the leader: the topic's last nsqd gave it up at log index UnregisteredAt and
	// has stayed connected, so it was not shutting down. It needs cluster format 4. From format 7 on, it can remove an
	// ephemeral topic.
	ConfirmDeletion struct {
		Topic          string
		UnregisteredAt uint64
	}
	// Asked is a command of somebody at an address, who asked for it over HTTP. Before cluster
	// format 3 the address is not stored.
	Asked struct {
		Command
		By string
	}
	// Noop changes nothing. It is the first command of each leadership: a
	// leader may serve reads once its state has applied an entry of its term.
	Noop struct{}
	// RaiseFormat is the leader's: all peers know Format now, and write in it from
	// here on. A peer that does not know it after all stops, and says that it needs
	// Release.
	RaiseFormat struct {
		Format  int
		Release string
	}
)

// MaxAdopted is how many of a producer's registrations OpenSession adopts at most, the
// first by topic and channel; REGISTER declares the rest. No command may hold up the
// others for longer than 50 ms, and so many take 17 ms (BenchmarkAdopt).
const MaxAdopted = 4096

// A session is its own peer's to change. Only a leader may end another's, with EndOrphan.

func (c OpenSession) Owner() NodeID    { return c.Session.Node }
func (c CloseSession) Owner() NodeID   { return c.Session.Node }
func (EndOrphan) Owner() NodeID        { return "" }
func (c SuspendSession) Owner() NodeID { return c.Session.Node }
func (c ResumeSession) Owner() NodeID  { return c.Session.Node }
func (c Register) Owner() NodeID       { return c.Session.Node }
func (c Unregister) Owner() NodeID     { return c.Session.Node }
func (CreateTopic) Owner() NodeID      { return "" }
func (DeleteTopic) Owner() NodeID      { return "" }
func (CreateChannel) Owner() NodeID    { return "" }
func (DeleteChannel) Owner() NodeID    { return "" }
func (Tombstone) Owner() NodeID        { return "" }
func (EndTombstone) Owner() NodeID     { return "" }
func (SetDrain) Owner() NodeID         { return "" }
func (FinishDrain) Owner() NodeID      { return "" }
func (SetAddress) Owner() NodeID       { return "" }
func (Noop) Owner() NodeID             { return "" }
func (RaiseFormat) Owner() NodeID      { return "" }

// Owner returns "", because any peer may propose the command.
func (Prune) Owner() NodeID { return "" }

// Owner returns "", because any peer may propose the command.
func (Acknowledge) Owner() NodeID { return "" }

// Owner returns "", because any peer may propose the command.
func (ConfirmDeletion) Owner() NodeID { return "" }

// Owner returns "", because any peer may propose the command.
func (DeletePendingChannel) Owner() NodeID { return "" }

// Owner returns "", because any peer may propose the command.
func (RelistTopic) Owner() NodeID { return "" }

// Owner returns the peer that has the session.
func (c Release) Owner() NodeID { return c.Session.Node }

// MaxByLength is the maximum length of Asked.By in bytes.
const MaxByLength = 64

// Unwrap returns the command inside an Asked or a condition, and any other command unchanged.
func Unwrap(c Command) Command {
	switch c := c.(type) {
	case Asked:
		return Unwrap(c.Command)
	case UnlessDeleted:
		return c.Command
	case UnlessChanged:
		return c.Command
	case UnlessCreated:
		return c.Command
	}
	return c
}

// Creates returns the name that a command creates if it does not exist, and false if the command creates none.
func Creates(c Command) (Name, bool) {
	switch c := c.(type) {
	case Register:
		return Name{Topic: c.Topic, Channel: c.Channel}, true
	case RegisterAndRepair:
		return Name{Topic: c.Topic}, true
	case CreateTopic:
		return Name{Topic: c.Topic}, true
	case RelistTopic:
		return Name{Topic: c.Topic}, true
	case CreateChannel:
		return Name(c), true
	case RequireChannel:
		return Name(c), true
	}
	return Name{}, false
}

// Target returns the name that a command deletes or tombstones, and false if there is none.
func Target(c Command) (Name, bool) {
	switch c := c.(type) {
	case DeleteTopic:
		return Name{Topic: c.Topic}, true
	case DeleteChannel:
		return Name(c), true
	case DeletePendingChannel:
		return Name{Topic: c.Topic, Channel: c.Channel}, true
	case Tombstone:
		return Name{Topic: c.Topic}, true
	}
	return Name{}, false
}

// IsDestructive reports whether a command can undo a change that its sender has not seen, unless it is wrapped in an
// UnlessChanged. Commands with a condition of their own, such as Prune, cannot.
func IsDestructive(c Command) bool {
	switch c.(type) {
	case DeleteTopic, DeleteChannel, DeletePendingChannel, Tombstone, SetDrain, SetAddress:
		return true
	}
	return false
}

// Refusals of a command by the state. A refused command changed nothing.
var (
	// ErrSessionNotOpen: the session was closed, replaced, or never opened.
	ErrSessionNotOpen = errors.New("session is not open")
	// ErrChannelNotFound: DeleteChannel of what does not exist.
	ErrChannelNotFound = errors.New("channel not found")
	// ErrForeignSession: a peer sent a command for another peer's session.
	ErrForeignSession = errors.New("session belongs to another peer")
	// ErrTermEnded: a leader's command was applied after its term.
	ErrTermEnded = errors.New("the term of the leader that decided this has ended")
	// ErrDeleted means that the condition of an UnlessDeleted does not hold.
	ErrDeleted = errors.New("the name has been deleted meanwhile")
	// ErrConflict means that the condition of an UnlessChanged or UnlessCreated does not hold.
	ErrConflict = errors.New("the target has changed meanwhile")
)

// Result is a command's outcome, a number so that it crosses wires and is
// stored; numbers are appended, never reused.
type Result uint8

// Outcomes.
const (
	ResultUnchanged       Result = 0 // done, and the state was so already
	ResultChanged         Result = 1
	ResultSessionNotOpen  Result = 2
	ResultChannelNotFound Result = 3
	ResultForeignSession  Result = 4
	ResultTermEnded       Result = 5
	ResultDeleted         Result = 6
	ResultConflict        Result = 7
)

// Err returns the refusal that r means, or nil.
func (r Result) Err() error {
	refusals := [...]error{
		nil, nil, ErrSessionNotOpen, ErrChannelNotFound, ErrForeignSession, ErrTermEnded, ErrDeleted, ErrConflict,
	}
	if int(r) < len(refusals) {
		return refusals[r]
	}
	return errors.New("unknown result of a newer version")
}
