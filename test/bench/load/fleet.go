package load

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync/atomic"
	"time"
)

// fleetSharedTopics is how many topics a fleet has in all.
const fleetSharedTopics = 1000

// runningFleet is the nsqds of a Fleet job.
type runningFleet struct {
	*Fleet
	requests *atomic.Int64 // Counts the HTTP requests that the nsqds get.
	cleanups [][]func()    // For each nsqd, the functions that stop it.
	sessions [][]*Session  // For each nsqd, its connections once it has registered with all servers.
}

// start starts the nsqds. They stay connected until they are stopped.
func (f *Fleet) start(ctx context.Context, requests *atomic.Int64) (*runningFleet, Result) {
	running := &runningFleet{
		Fleet: f, requests: requests, cleanups: make([][]func(), f.NSQDs), sessions: make([][]*Session, f.NSQDs),
	}
	start := time.Now()
	tallies := each(f.NSQDs, func(i int, t *tally) {
		err := running.startNSQD(ctx, i, t)
		t.add(time.Since(start), err)
	})
	return running, sum(tallies, time.Since(start))
}

// restart keeps to its schedule even if earlier nsqds are not back yet, so that slow servers do not get less load.
func (f *runningFleet) restart(ctx context.Context, job *Restart) Result {
	tallies := each(cmp.Or(job.Limit, f.NSQDs), func(i int, t *tally) {
		time.Sleep(time.Until(job.stopTime(i, f.NSQDs)))
		t.disconnects = f.disconnects(i)
		f.stopNSQD(i)
		time.Sleep(job.Downtime)
		started := time.Now()
		err := f.startNSQD(ctx, i, t)
		t.add(time.Since(started), err)
	})
	return sum(tallies, time.Since(job.Start))
}

// stopTime returns when nsqd i stops, in a fleet of the given size.
func (r *Restart) stopTime(i, nsqds int) time.Time {
	return r.Start.Add(r.For * time.Duration(i) / time.Duration(nsqds))
}

func (f *runningFleet) stopNSQD(i int) {
	for _, cleanup := range f.cleanups[i] {
		cleanup()
	}
	f.cleanups[i], f.sessions[i] = nil, nil
}

// disconnects returns how many connections of nsqd i the servers have closed. A simulated nsqd never reconnects, and
// closes a connection only when it stops.
func (f *runningFleet) disconnects(i int) (n int) {
	for _, s := range f.sessions[i] {
		if s.disconnected() {
			n++
		}
	}
	return n
}

func (f *runningFleet) countDisconnects() (r Result) {
	for i := range f.NSQDs {
		r.Disconnects += f.disconnects(i)
	}
	return r
}

// topic returns the n-th topic of nsqd i.
func (f *Fleet) topic(i, n int) string {
	if f.Groups == 0 {
		return sharedTopic(i, n, fleetSharedTopics)
	}
	return Topic(i%f.Groups*f.Topics + n)
}

// Hosts returns the sorted host names of the nsqds that have a topic. The fleet must have groups.
func (f *Fleet) Hosts(topic int) (hosts []string) {
	for i := topic / f.Topics; i < f.NSQDs; i += f.Groups {
		hosts = append(hosts, ProducerHost("fleet", i))
	}
	return hosts
}

// startNSQD serves /info and greets the servers in turn. Unlike nsqd it does not give up after a second, because the
// result would then show only nsqd's retry interval. It counts such responses as retries.
func (f *runningFleet) startNSQD(ctx context.Context, i int, t *tally) error {
	from, host := ownAddress(i), ProducerHost("fleet", i)
	info := identity(host)
	info["start_time"] = time.Now().Unix()
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: from.IP, Port: httpPort})
	if err != nil {
		return err
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /info", func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(info) })
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		f.requests.Add(1)
		mux.ServeHTTP(w, r)
	})}
	go func() { _ = server.Serve(listener) }()
	ctx, cancel := context.WithCancel(ctx)
	f.cleanups[i] = append(f.cleanups[i], cancel, func() { _, _ = server.Close(), listener.Close() })

	timed := func(request func() error) error {
		start := time.Now()
		err := request()
		if time.Since(start) > nsqdPatience {
			t.retried++
		}
		return err
	}
	var sessions []*Session
	for _, address := range f.Addresses {
		s := &Session{address: address, host: host, from: from, isNSQD: true}
		sessions = append(sessions, s)
		f.cleanups[i] = append(f.cleanups[i], s.Close)
		if err := timed(func() error { return s.reopen(ctx) }); err != nil {
			return fmt.Errorf("identify: %w", err)
		}
		for n := range f.Topics {
			// nsqd does not read the response, so ACCEPTED and E_UNAVAILABLE are as good as OK.
			err := timed(func() error { return s.Register(f.topic(i, n), Channel(0)) })
			if errors.Is(err, errAccepted) {
				t.accepted++
			} else if err != nil && !errors.Is(err, ErrNotOK) {
				return fmt.Errorf("register: %w", err)
			}
		}
	}
	f.sessions[i] = sessions
	go (&pool{sessions: sessions}).ping(ctx)
	return nil
}
