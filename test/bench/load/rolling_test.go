package load

import (
	"context"
	"fmt"
	"maps"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/supervisor"
)

func TestRestartRegistersAgain(t *testing.T) {
	address, lines := daemon(t, "")
	fleet := &Fleet{Addresses: []string{address}, NSQDs: 6, Topics: 2, Groups: 2}
	restart := &Restart{Start: time.Now(), For: 10 * time.Millisecond}
	for _, a := range serve(t, Job{Fleet: fleet}, Job{Restart: restart}) {
		if a.Error != "" || a.Result.Ops != fleet.NSQDs || a.Result.Disconnects != 0 {
			t.Fatalf("got %+v, want %d starts and no disconnect", a, fleet.NSQDs)
		}
	}
	got, want := map[string]int{}, map[string]int{"IDENTIFY": 2 * fleet.NSQDs}
	for range len(lines) {
		got[<-lines]++
	}
	for topic := range fleet.Groups * fleet.Topics {
		want["REGISTER "+Topic(topic)+" "+Channel(0)] = 2 * len(fleet.Hosts(topic))
	}
	if !maps.Equal(got, want) {
		t.Errorf("got the commands %v, want %v", got, want)
	}
}

func TestRestartEndsAtLimit(t *testing.T) {
	address, _ := daemon(t, "")
	fleet := &Fleet{Addresses: []string{address}, NSQDs: 6, Topics: 1}
	restart := &Restart{Start: time.Now(), For: 10 * time.Millisecond, Limit: 2}
	a := serve(t, Job{Fleet: fleet}, Job{Restart: restart})[1]
	if a.Error != "" || a.Result.Ops != restart.Limit {
		t.Errorf("got %+v, want %d restarts", a, restart.Limit)
	}
}

func TestFleetCountsDisconnects(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	address, _ := daemon(t, "")
	fleet, _ := (&Fleet{Addresses: []string{address, address}, NSQDs: 1, Topics: 1}).start(ctx, &atomic.Int64{})
	defer fleet.stopNSQD(0)
	// The daemon closes a connection when its input ends.
	if err := fleet.sessions[0][0].conn.(*net.TCPConn).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	err := supervisor.Poll(ctx, func(context.Context) error {
		if n := fleet.countDisconnects().Disconnects; n != 1 {
			return fmt.Errorf("got %d disconnects, want 1", n)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if r := fleet.restart(ctx, &Restart{Start: time.Now()}); r.Disconnects != 1 || r.Failed != 0 {
		t.Errorf("got %+v for the restart, want 1 disconnect", r)
	}
}
