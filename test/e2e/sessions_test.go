package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"testing"
	"time"
)

// An nsqd gives up on an answer after a second. What a peer that was paused then
// reads is an IDENTIFY whose connection is gone: it must not end the session of
// the earlier start, which keeps the producer in the answers.
func TestAbandonedIdentifyEndsNothing(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.cluster(3)
	peer := follower(t, c)
	rest := without(c.Peers, peer)
	const host = "n1.example"
	id := fakeID(host)
	fakeNSQD(t, peer.TCPAddress(), host).mustCall(t, "REGISTER t\n")
	if err := peer.Kill(); err != nil {
		t.Fatal(err)
	}
	w.start(peer)

	if err := peer.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	abandoned, err := dialV1(peer.TCPAddress()) // the kernel accepts it
	if err == nil {
		err = abandoned.send("  V1" + identifyCommand(fmt.Sprintf(
			`{"broadcast_address":%q,"hostname":%q,"tcp_port":%d,"http_port":%d,"version":"1.3.0"}`, host, host, fakePort, fakePort+1)))
	}
	if err == nil {
		err = abandoned.Close()
	}
	if err := errors.Join(err, peer.Signal(syscall.SIGCONT)); err != nil {
		t.Fatal(err)
	}
	// Once the peer answers again, it has met the connection before: the next
	// one is accepted after it.
	fakeNSQD(t, peer.TCPAddress(), "n2.example").mustCall(t, "REGISTER t\n")
	stays(t, time.Now().Add(2*time.Second), func(ctx context.Context) error {
		return shows(ctx, rest[0], "t", id, fakeID("n2.example"))
	})
}
