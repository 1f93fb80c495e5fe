package load

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"

	"github.com/lookupd/lookupd/internal/api"
)

// These are keys of Result.Causes. The others are lookupd's remaining error codes, and HTTP statuses without a code.
const (
	CauseNoQuorum   = "NO_QUORUM"
	causeTimeout    = "timeout"
	causeConnection = "connection error"
)

// statusError is a response other than 200.
type statusError struct {
	status int
	code   string // The header X-Lookupd-Error, if the response has it.
	body   string
}

// readStatusError reads the body of a response and returns it as an error.
func readStatusError(response *http.Response) error {
	body, _ := io.ReadAll(response.Body)
	return &statusError{status: response.StatusCode, code: response.Header.Get(api.HeaderError), body: string(body)}
}

func (e *statusError) Error() string { return fmt.Sprintf("status %d: %.100s", e.status, e.body) }

// causeOf returns the key under which Result.Causes counts a failed request.
func causeOf(err error) string {
	if refusal, ok := errors.AsType[*statusError](err); ok {
		return cmp.Or(refusal.code, "status "+strconv.Itoa(refusal.status))
	}
	if netErr, ok := errors.AsType[net.Error](err); ok && netErr.Timeout() {
		return causeTimeout
	}
	return causeConnection
}
