package nsqconn

import (
	"errors"
	"strings"

	nsq "github.com/nsqio/go-nsq"
)

var (
	// ErrNoResponse is the result of a request whose connection the client has closed.
	ErrNoResponse = errors.New("no response")
	// ErrSkipped is the result of a request that nsqd has not processed, because it refused an earlier one.
	ErrSkipped = errors.New("nsqd closed the connection because of another message")
)

// Scope says what an nsqd has refused.
type Scope int

const (
	// ScopeMessage means that the message breaks a rule or a limit, such as the maximum size.
	ScopeMessage Scope = iota + 1
	// ScopeTopic means that the client lacks the permission for one topic at this nsqd.
	ScopeTopic
	// ScopeClient means that this nsqd takes nothing from the client, for example without TLS or a valid secret.
	ScopeClient
)

// Refusal is an error with which nsqd declines on purpose. Other errors, such as that of a full disk, are failures.
type Refusal struct {
	Scope Scope
	Topic string // Topic is set for ScopeTopic.
	Err   error

	concernsOldestOnly bool // concernsOldestOnly is true if the requests behind the refused one may well succeed.
}

func (r *Refusal) Error() string { return r.Err.Error() }

func (r *Refusal) Unwrap() error { return r.Err }

// AsRefusal returns the refusal that err is. If it is none, the result has no Scope.
func AsRefusal(err error) Refusal {
	if refusal, ok := errors.AsType[*Refusal](err); ok {
		return *refusal
	}
	return Refusal{}
}

// classify returns the error for an error frame that follows the handshake. The oldest request in flight may be nil,
// because nsqd can also refuse the response to a heartbeat.
func classify(reason string, oldest *Request) error {
	err := nsq.ErrProtocol{Reason: reason}
	code, detail, _ := strings.Cut(reason, " ")
	switch {
	case code == "E_INVALID" && strings.Contains(detail, "TLS required"):
		return &Refusal{Scope: ScopeClient, Err: err}
	case strings.HasPrefix(code, "E_AUTH_"): // The secret was valid at the handshake, so the auth server may be down.
		return &Refusal{Scope: ScopeClient, Err: err, concernsOldestOnly: true}
	case oldest == nil:
		return err
	case code == "E_UNAUTHORIZED":
		return &Refusal{Scope: ScopeTopic, Topic: oldest.Topic, Err: err}
	case strings.Contains(detail, "failed to read"): // nsqd blames the message if its upload fails.
		return err
	case code == "E_INVALID", strings.HasPrefix(code, "E_BAD_"):
		return &Refusal{Scope: ScopeMessage, Err: err, concernsOldestOnly: true}
	}
	return err
}

// errorOf returns the result of a request whose connection has ended with cause.
func errorOf(r *Request, isOldest bool, cause error) error {
	refusal := AsRefusal(cause)
	concernsOtherMessage := refusal.concernsOldestOnly && !isOldest
	concernsOtherTopic := refusal.Scope == ScopeTopic && refusal.Topic != r.Topic
	if concernsOtherMessage || concernsOtherTopic {
		return ErrSkipped
	}
	return cause
}
