package discovery

// State is how a [Producer] currently uses an nsqd.
type State string

// An nsqd normally goes from idle through connecting to ready. After a failure, it goes from ejected through
// recovering back to ready.
const (
	// StateIdle means that there is no connection. A Producer connects to one more nsqd with each message, and to those
	// of other zones only when it needs them.
	StateIdle State = "idle"
	// StateConnecting means that the connection is being established. Messages do not wait for it if another nsqd of
	// the same zone is ready.
	StateConnecting State = "connecting"
	// StateReady means that the nsqd gets its share of the messages.
	StateReady State = "ready"
	// StateEjected means that the nsqd has failed, has not responded for a second, or has refused the Producer. It gets
	// messages only if no other nsqd can. After a backoff, the Producer probes it with a new connection.
	StateEjected State = "ejected"
	// StateRecovering means that the nsqd has passed its probe. A probe cannot notice a full disk, so one message
	// decides whether the nsqd becomes ready or is ejected again.
	StateRecovering State = "recovering"
	// StateDraining means that the Producer has left the nsqd, because an operator is draining it. If all nsqds of the
	// Producer are being drained, it keeps using them, and they do not get this state.
	StateDraining State = "draining"
)

// NSQDStatus is an nsqd of a [Producer], with its state.
type NSQDStatus struct {
	NSQD
	State State
	// Err is the last failure of an nsqd that is ejected or recovering, and otherwise nil.
	Err error
}
