package load

import "time"

// Job is one of its fields.
type Job struct {
	Get      *Get      `json:",omitempty"`
	Connect  *Connect  `json:",omitempty"`
	Declare  *Declare  `json:",omitempty"`
	Register *Register `json:",omitempty"`
	Dial     *Dial     `json:",omitempty"`
	Fill     *Fill     `json:",omitempty"`
	Range    *Range    `json:",omitempty"`
	Put      *Put      `json:",omitempty"`
	Poll     *Poll     `json:",omitempty"`
	Herd     *Herd     `json:",omitempty"`
	Fleet    *Fleet    `json:",omitempty"`
	Restart  *Restart  `json:",omitempty"`
	Watch    *Watch    `json:",omitempty"`
	Flood    *Flood    `json:",omitempty"`
	Stall    *Stall    `json:",omitempty"`
	// Stop ends the job that runs in the background, and returns its result.
	Stop bool `json:",omitempty"`
	// CountDisconnects returns in Result.Disconnects how many connections of the Fleet job the servers have closed.
	CountDisconnects bool `json:",omitempty"`
	// CountRequests returns in Result.Ops how many HTTP requests the nsqds of Fleet jobs have received.
	CountRequests bool `json:",omitempty"`
}

// Window says when a closed loop counts: for For, after Warm.
type Window struct{ Warm, For time.Duration }

// Get asks over HTTP, each connection as soon as it has its answer.
type Get struct {
	Window
	Addresses   []string // connections are dealt out in turn
	Connections int
	Path        string // a topic's name is added to it if there are Topics
	Topics      int    // drawn at random from the first so many
	// Want is how often Contains must be in an answer; 0 looks at the status alone.
	Contains string
	Want     int
	// Length is the size in bytes that every body must have, if it is not 0. Unlike Want, it costs nothing per byte.
	Length int
	// Once asks for each topic once, whatever the Window.
	Once bool
}

// Connect opens V1 sessions and keeps them, pinging.
type Connect struct {
	Addresses []string
	Producers int
	Name      string // of the producers, numbers are added
	// Everywhere gives each producer a session at each address; otherwise
	// producers are dealt out in turn.
	Everywhere bool
}

// Declare registers topics of the data set (see Topic) through the sessions,
// several lines at a time.
type Declare struct {
	From, To int // topics
	Channels int // of each
	Holders  int // producers of each
}

// Register sends one REGISTER after the other on each session and counts OKs.
type Register struct {
	Window
	// Fresh starts the names of what nobody has registered yet; "" repeats the
	// same few names, which are registered before the window opens.
	Fresh string
	// PerSession ends a session's loop after so many, if it is not 0; then
	// the Window does not matter.
	PerSession int
	// Shared makes the names topics of so many, which sessions have in common,
	// instead of channels of their own.
	Shared int
	// Reconnect first closes all sessions and opens them again, as part of what
	// is measured.
	Reconnect bool
}

// Dial makes etcd clients, one connection each, and keeps them. Workers share them.
type Dial struct {
	Endpoints []string
	Clients   int
}

// Fill puts the data set's keys, in transactions, as fast as it goes.
type Fill Declare

// Range asks for all keys of a topic, each worker as soon as it has its answer.
type Range struct {
	Window
	Workers int
	Topics  int
	Want    int // keys
}

// Put writes fresh keys, each worker one after the other.
type Put struct {
	Window
	Workers int
	Fresh   string // starts the keys
}

// Poll is consumers that look up their topic as go-nsq does: at an interval, and whenever one of their nsqds stops.
// They use the addresses in turn, keep idle connections for 90 s, and accept gzip, but do not decode the responses.
type Poll struct {
	Addresses []string
	First     int // number of the first consumer: each has an IP address of its own
	Consumers int
	Topics    int
	Every     time.Duration // one consumer
	For       time.Duration // If it is 0, the job runs in the background until Job.Stop.
	Rollout   *Rollout      // If it is nil, no nsqd stops.
}

// Herd is nsqds that start within a time, or all at once. Each connects to all addresses and declares a topic
// there. As nsqd does, it waits for a second for each answer, and tries again what failed
// when it pings next. Took is when all had got everywhere.
type Herd struct {
	Addresses []string
	First     int // as in Poll
	NSQDs     int
	Topics    int
	Within    time.Duration
	Every     time.Duration // ping
	For       time.Duration
}

// Fleet starts nsqds all at once. Each has its own loopback address and serves /info there, so lookupd treats it as a
// real nsqd. The latency of an operation is the time until one nsqd has registered its topics with all addresses.
type Fleet struct {
	Addresses []string
	NSQDs     int
	Topics    int // Of each nsqd, with one channel each.
	// Groups, if it is not 0, divides the nsqds into groups. All nsqds of a group have the same topics of the data set
	// (see Topic), which no other group has.
	Groups int
}

// Restart restarts the nsqds of the last Fleet job one after another. The latency of an operation is the time from an
// nsqd's start until it has registered its topics with all addresses.
type Restart struct {
	Start    time.Time     // When the first nsqd stops.
	For      time.Duration // The stops are spread evenly over this time.
	Downtime time.Duration // How long each nsqd stays down.
	Limit    int           // If it is not 0, the schedule ends after this many nsqds.
}

// Rollout tells consumers when each nsqd stops. It repeats the jobs of the process that runs the nsqds.
type Rollout struct {
	Fleet   Fleet // It must have groups.
	Restart Restart
}

// Watch starts consumers that watch a topic as package discovery does. The job runs in the background until
// Job.Stop.
//
// An operation is a removal that a watcher receives, and its latency is the time since that nsqd's scheduled stop.
// Result.Retried counts the streams that were refused, ended or timed out. Result.Failed counts the watchers that had
// such a stream, or whose final list is wrong. Result.WrongLists counts only the latter.
type Watch struct {
	Addresses []string
	First     int // As in Poll.
	Consumers int
	Topics    int
	Ramp      time.Duration // The consumers start evenly over this time.
	Rollout   Rollout
}

// Flood sends one lookup after another over each of many keep-alive connections, and reconnects at once if a connection
// is refused or closed. The job runs in the background until Job.Stop. An operation is a response with status 200.
type Flood struct {
	Address     string
	Topic       string
	Connections int
	Sources     int // The connections are spread over this many IP addresses.
	// Only what ends between From and From+For is counted.
	From time.Time
	For  time.Duration
}

// Stall opens connections that cost a server no work once they are set up: long polls, and clients that send many
// lookups and never read. The job returns when all requests are sent. Job.Stop closes the connections, and counts as
// failed the long polls that were no longer waiting.
type Stall struct {
	Address string
	Topic   string // It must not change, and its responses should be large.
	Clients int    // Of each kind. Each has its own IP address.
}

// Result is what came of a job.
type Result struct {
	Ops        int // that ended within the window
	All        int // and before and after it
	Failed     int
	Retried    int // attempts that failed, with those of Failed
	Accepted   int // REGISTERs of a Fleet that did not wait for their commit.
	FirstError string
	Took       time.Duration // the window, or the whole job where there is none
	P50, P99   time.Duration

	// Causes counts the failed attempts of HTTP clients by lookupd's error code, or by the kind of error.
	Causes map[string]int `json:",omitempty"`
	// Disconnects counts the connections of a Fleet that a server has closed.
	Disconnects int
	// WrongLists counts the watchers whose final list differs from the fleet, or is from a stream that has failed.
	WrongLists int
}

// AddCauses adds counts to r.Causes.
func (r *Result) AddCauses(causes map[string]int) {
	for cause, n := range causes {
		if r.Causes == nil {
			r.Causes = map[string]int{}
		}
		r.Causes[cause] += n
	}
}

// Rate returns operations per second.
func (r Result) Rate() float64 {
	if r.Took <= 0 {
		return 0
	}
	return float64(r.Ops) / r.Took.Seconds()
}
