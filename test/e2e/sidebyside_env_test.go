package e2e_test

import (
	"context"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/test/lab"
)

// requestKind is what a proxy's rules can tell apart.
type requestKind string

const (
	requestWatch    requestKind = "watch"
	requestLongPoll requestKind = "long poll"
	requestNSQDs    requestKind = "/v1/nsqds"
	requestLookup   requestKind = "/lookup"
	requestNodes    requestKind = "/nodes"
)

func kindOfRequest(r *http.Request) requestKind {
	switch {
	case r.URL.Path == "/v1/watch":
		return requestWatch
	case r.URL.Query().Has("wait"):
		return requestLongPoll
	}
	return requestKind(r.URL.Path)
}

// obstacle is what a proxy does instead of passing a request on: an HTTP status, or one of the constants.
type obstacle int

const (
	obstacleBuffer obstacle = -1 - iota
	obstacleReset
)

func (o obstacle) String() string {
	switch o {
	case obstacleBuffer:
		return "no response"
	case obstacleReset:
		return "a reset"
	}
	return fmt.Sprint(int(o))
}

func (o obstacle) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch o {
	case obstacleBuffer:
		<-r.Context().Done()
	case obstacleReset:
		panic(http.ErrAbortHandler)
	default:
		w.WriteHeader(int(o))
		fmt.Fprint(w, "<html>A page of the proxy</html>")
	}
}

// peerOutage is what clients see of a peer that is down.
type peerOutage string

const (
	outageNone    peerOutage = ""
	outageClosed  peerOutage = "closed port"
	outageHung    peerOutage = "hung"
	outageGateway peerOutage = "502"
	outageDropped peerOutage = "dropped packets"
)

// addressPlan describes one address of the clients. All but its key apply only once the faults have begun.
type addressPlan struct {
	Peer       int // Peer is the index of a peer, or -1 for nsqlookupd.
	Outage     peerOutage
	Delay      time.Duration
	Blocked    map[requestKind]obstacle
	Briefly    bool     // Briefly ends the delay and the obstacles after a few seconds.
	WithoutKey obstacle // WithoutKey, unless 0, is the response to requests that lack the program's own header.
}

func (a addressPlan) isNSQLookupd() bool { return a.Peer < 0 }

// passes reports whether any of the requests reaches the server, now or later.
func (a addressPlan) passes(kinds ...requestKind) bool {
	isOpen := func(kind requestKind) bool { return a.Briefly || a.Blocked[kind] == 0 }
	return a.Outage == outageNone && slices.ContainsFunc(kinds, isOpen)
}

// respondsAtOnce reports whether a lookup reaches the server without a delay, also right after the faults have begun.
func (a addressPlan) respondsAtOnce() bool {
	return a.Outage == outageNone && a.Delay == 0 && a.Blocked[requestLookup] == 0
}

// clientEnvironment is what one seed of TestDiscoverySideBySide has drawn.
type clientEnvironment struct {
	Addresses  []addressPlan
	Outages    [3]peerOutage // Outages has one element for each peer.
	AtLimit    bool          // AtLimit means that other clients take all slots for watches and long polls.
	Token      bool
	OwnClient  bool // OwnClient means that the program has an HTTP client that adds a key.
	PassClient bool // PassClient means that consumers also pass that client as Options.Client.
	Dozen      bool // Dozen means that a program with a dozen consumers starts during the faults.
}

func drawClientEnvironment(seed uint64) clientEnvironment {
	random := rand.New(rand.NewPCG(seed, 0))
	chance := func(percent int) bool { return random.IntN(100) < percent }
	refusals := []obstacle{200, 400, 401, 403, 404, 429, 500, 502, 503, 504, obstacleReset}
	drawBlocked := func() map[requestKind]obstacle {
		blocked := map[requestKind]obstacle{}
		// Proxies tend to block the newer routes, so each is open more often than the one before.
		for i, kind := range []requestKind{requestWatch, requestLongPoll, requestNSQDs, requestNodes, requestLookup} {
			switch {
			case !chance([]int{70, 50, 40, 15, 10}[i]):
			case kind != requestLookup && chance(20):
				blocked[kind] = obstacleBuffer
			default:
				blocked[kind] = refusals[random.IntN(len(refusals))]
			}
		}
		return blocked
	}

	env := clientEnvironment{AtLimit: chance(25), Token: chance(30), OwnClient: chance(40)}
	env.PassClient = env.OwnClient && chance(30)
	for _, peer := range random.Perm(3)[:[]int{0, 0, 1, 1, 1, 2}[random.IntN(6)]] {
		env.Outages[peer] = []peerOutage{outageClosed, outageHung, outageGateway}[random.IntN(3)]
	}
	servers := random.Perm(3)[:1+random.IntN(3)]
	if chance(50) {
		servers = slices.Insert(servers, random.IntN(len(servers)+1), -1)
	}
	sharedRules, areSlow := drawBlocked(), chance(30)
	for _, server := range servers {
		a := addressPlan{Peer: server, Blocked: sharedRules, Briefly: chance(15)}
		if chance(25) {
			a.Blocked = drawBlocked()
		}
		if !a.isNSQLookupd() {
			a.Outage = env.Outages[server]
		}
		if areSlow {
			a.Delay = time.Duration(2600+random.IntN(1900)) * time.Millisecond
		}
		if env.OwnClient && chance(50) {
			a.WithoutKey = refusals[random.IntN(len(refusals))]
		}
		env.Addresses = append(env.Addresses, a)
	}
	for peer, outage := range env.Outages {
		if outage != outageNone && chance(50) {
			env.dropPacketsOf(peer, random)
		}
	}
	// go-nsq's first poll goes to the first address. If that is slow, a dozen plain consumers need a minute to start.
	env.Dozen = env.hasQuorum() && env.Addresses[0].respondsAtOnce()
	return env
}

// dropPacketsOf switches off the host of a peer, and gives its address to the clients if they do not have it yet.
func (e *clientEnvironment) dropPacketsOf(peer int, random *rand.Rand) {
	e.Outages[peer] = outageDropped
	i := slices.IndexFunc(e.Addresses, func(a addressPlan) bool { return a.Peer == peer })
	if i < 0 {
		i = random.IntN(len(e.Addresses) + 1)
		e.Addresses = slices.Insert(e.Addresses, i, addressPlan{Peer: peer})
	}
	e.Addresses[i].Outage = outageDropped
}

func (e clientEnvironment) hasQuorum() bool {
	up := slices.DeleteFunc(e.Outages[:], func(o peerOutage) bool { return o != outageNone })
	return len(up) >= 2
}

// peerPasses reports whether any of the requests reaches a peer that is up.
func (e clientEnvironment) peerPasses(kinds ...requestKind) bool {
	return slices.ContainsFunc(e.Addresses, func(a addressPlan) bool { return !a.isNSQLookupd() && a.passes(kinds...) })
}

func (e clientEnvironment) nsqlookupdPasses(kind requestKind) bool {
	return slices.ContainsFunc(e.Addresses, func(a addressPlan) bool { return a.isNSQLookupd() && a.passes(kind) })
}

// A change of drawClientEnvironment gives the seeds other environments, and CI must keep meeting this one.
func TestDefaultSeedsStartADozenConsumersWhilePacketsAreDropped(t *testing.T) {
	t.Parallel()
	isDropped := func(a addressPlan) bool { return a.Outage == outageDropped }
	for i := range uint64(defaultSeedCount) {
		env := drawClientEnvironment(testutil.DefaultSeed + i)
		// With a client of its own, the program passes Options.Client, and Connect probes no address.
		if env.Dozen && !env.OwnClient && slices.ContainsFunc(env.Addresses, isDropped) {
			return
		}
	}
	t.Error("no default seed of TestDiscoverySideBySide draws both")
}

// keyTransport is the program's own HTTP client.
type keyTransport struct{ http.Transport }

const keyHeader = "X-Api-Key"

func (k *keyTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set(keyHeader, "key")
	return k.Transport.RoundTrip(r)
}

// plannedProxy stands between the clients and one server, and follows an addressPlan.
type plannedProxy struct {
	*httptest.Server
	plan        addressPlan
	forward     *httputil.ReverseProxy
	faultsBegan atomic.Pointer[time.Time]
	endRequests context.CancelFunc
}

func startPlannedProxy(t *testing.T, plan addressPlan, server string) *plannedProxy {
	// The proxy adds X-Forwarded-For, so lookupd does not take its clients for admins, who need no token.
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: server})
	forward.Transport, forward.ErrorLog = &http.Transport{DisableKeepAlives: true}, log.New(io.Discard, "", 0)
	ctx, cancel := context.WithCancel(t.Context())
	p := &plannedProxy{plan: plan, forward: forward, endRequests: cancel}
	var config net.ListenConfig
	config.SetMultipathTCP(false) // lab.DropPackets needs plain TCP.
	// A port that a closed proxy has released must not be given to the server of another seed.
	listener, err := config.Listen(ctx, "tcp", testutil.FreeAddress(t))
	must(t, err)
	p.Server = &httptest.Server{Listener: listener, Config: &http.Server{
		Handler: p, BaseContext: func(net.Listener) context.Context { return ctx },
	}}
	p.Start()
	t.Cleanup(p.stop)
	return p
}

func (p *plannedProxy) beginFaults(t *testing.T) {
	if p.plan.Outage == outageDropped {
		must(t, lab.DropPackets(p.Listener.(*net.TCPListener)))
	}
	p.faultsBegan.Store(new(time.Now()))
	p.CloseClientConnections()
	if p.plan.Outage == outageClosed {
		p.stop()
	}
}

func (p *plannedProxy) stop() {
	p.endRequests()
	p.Close()
}

func (p *plannedProxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	const briefFault = 3 * time.Second
	began := p.faultsBegan.Load()
	hasRecovered := began != nil && p.plan.Briefly && time.Since(*began) > briefFault
	blocked := p.plan.Blocked[kindOfRequest(r)]
	// The kernel may have accepted a connection just before it began to drop packets.
	isSilent := p.plan.Outage == outageHung || p.plan.Outage == outageDropped
	switch {
	case p.plan.WithoutKey != 0 && r.Header.Get(keyHeader) == "":
		p.plan.WithoutKey.ServeHTTP(w, r)
	case began != nil && isSilent:
		obstacleBuffer.ServeHTTP(w, r)
	case began == nil, hasRecovered:
		p.forward.ServeHTTP(w, r)
	case blocked != 0:
		blocked.ServeHTTP(w, r)
	default:
		select {
		case <-time.After(p.plan.Delay):
			p.forward.ServeHTTP(w, r)
		case <-r.Context().Done():
		}
	}
}
