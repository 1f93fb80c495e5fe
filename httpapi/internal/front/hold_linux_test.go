package front

import (
	"io"
	"net/http"
	"testing"
	"time"
)

func TestClientMayPauseADownloadAfterALongPoll(t *testing.T) {
	const ackTimeout = 100 * time.Millisecond
	s := openServer(t, func(w http.ResponseWriter, e *Exchange) {
		e.Hold(w, time.Hour, func(Held) {})
		e.Send(w, make([]byte, hugeBody))
	}, func(c *Config) { c.AckTimeout = ackTimeout })
	response := s.receive(s.send())
	time.Sleep(15 * ackTimeout) // The kernel checks the timeout only when it probes the closed window.
	if n, err := io.Copy(io.Discard, response.Body); err != nil {
		t.Errorf("after %d bytes: %v", n, err)
	}
}
