package report

import (
	"encoding/json"
	"fmt"
	"os"
)

// Metrics of measurements, and thereby their units.
const (
	Rate    = "rate" // operations per second
	P50     = "p50"  // microseconds
	P99     = "p99"  // microseconds
	CPU     = "cpu"  // microseconds of processor time of the measured processes per operation
	Seconds = "seconds"
	// CPUSeconds is processor time of the measured processes.
	CPUSeconds    = "CPU time, s"
	Gap           = "gap, ms" // see load.Outage
	Percent       = "% of a core"
	MB            = "MB" // 1,000,000 bytes
	PeakResident  = "peak VmRSS, MB"
	PeakAnonymous = "peak RssAnon, MB"
	Written       = "MB/s written to disk"
	Entries       = "entries" // of the raft log
	Failed        = "failed"  // operations
	// Lost is failed operations where their number is the figure.
	Lost           = "lost"
	Retried        = "attempts that failed"
	LeaderChanges  = "leader changes"
	Milliseconds   = "ms"
	Lag            = "lag, ms"
	Accepted       = "% of REGISTERs ACCEPTED"
	Requests       = "requests to nsqds"
	StartRequests  = "requests to nsqds at their start"
	BytesWritten   = "bytes written to disk"
	WriteRate      = "writes per second"
	Longest        = "longest, ms"
	Disconnects    = "connections that a peer closed"
	WrongLists     = "wrong final lists"
	NoQuorum       = "NO_QUORUM responses"
	Recovery       = "until all peers serve normally, s"
	FlooderPercent = "flooding process, % of a core"
	EndedEarly     = "long polls that ended early"
	Traffic        = "B/s of each client"
	NewConnections = "new connections a second"
)

// Probe is a kind of request that is timed during a flood.
type Probe string

// The probes of a flood.
const (
	LookupProbe   Probe = "lookup elsewhere"
	RegisterProbe Probe = "REGISTER elsewhere"
	ChannelsProbe Probe = "/channels"
)

// Median names the metric of the probe's median latency.
func (p Probe) Median() string { return string(p) + ", p50, ms" }

// Longest names the metric of the probe's highest latency.
func (p Probe) Longest() string { return string(p) + ", " + Longest }

// Failed names the metric that counts the probe's failed requests.
func (p Probe) Failed() string { return string(p) + ", " + Failed }

// FailedWith names the metric that counts the failed attempts with one cause; see load.Result.
func FailedWith(cause string) string { return Retried + ": " + cause }

// Run is everything that one run found.
type Run struct {
	Date         string
	Command      string
	Flags        []string // The flags of Command that repeat the run on another machine.
	Commit       string   // What git calls the measured checkout; empty with -lookupd.
	Quick        bool
	Machine      Machine
	Versions     map[string]string
	Sizes        Sizes
	Notes        []string // what a reader must know, such as parts that did not run
	Measurements []*Measurement
	Tables       []Table
}

// Table is a result that is not a series of measurements. The first row is the header.
type Table struct {
	Name string
	Rows [][]string
}

// Machine is where it ran.
type Machine struct {
	Processor string
	Cores     int
	MemoryGB  float64
	System    string
}

// Sizes are the data sets and fleets of a run.
type Sizes struct {
	Rounds            int
	Small, Large      int // topics
	Channels, Holders int // of each topic
	Few, Many         int // topics of the parts that compare small and huge registries
	HugeProducers     int // of the huge one
	StormProducers    int
	StormTopics       int // of each
	ReturnTopics      int // of an nsqd that restarts
	ReturnChannels    int // of each
	ReturnMany        int // topics with a channel, of another one
	IdleNSQDs         int
	IdleSessions      int
	Failovers         int
	IsolatedWrites    int
	Consumers, NSQDs  int    // of the crowd
	Trials, Faults    int    // Of the parts discovery-latency and discovery-faults.
	Messages          int    // Of the part discovery-publish.
	FleetNSQDs        [3]int // The nsqds on each topic of a small, a medium and a large fleet.
}

// Registrations returns how many registrations so many topics make: a producer
// offers a topic and each of its channels.
func (s Sizes) Registrations(topics int) int { return topics * s.Holders * (1 + s.Channels) }

// Measurement is what one metric of one system was in each round.
type Measurement struct {
	Workload string
	System   string
	Metric   string
	Values   []float64
}

// Key names a measurement.
type Key struct{ Workload, System, Metric string }

// Add notes the value of a round.
func (r *Run) Add(k Key, value float64) {
	m := r.find(k)
	if m == nil {
		m = &Measurement{Workload: k.Workload, System: k.System, Metric: k.Metric}
		r.Measurements = append(r.Measurements, m)
	}
	m.Values = append(m.Values, value)
}

// Values returns the values of all rounds, nil if nothing was measured.
func (r *Run) Values(k Key) []float64 {
	if m := r.find(k); m != nil {
		return m.Values
	}
	return nil
}

// Spread returns the median and the range of a measurement, or zeros if nothing was measured.
func (r *Run) Spread(k Key) Spread {
	if values := r.Values(k); len(values) > 0 {
		return spreadOf(values)
	}
	return Spread{}
}

// failed reports whether operations behind a measurement failed.
func (r *Run) failed(k Key) bool { return r.find(Key{k.Workload, k.System, Failed}) != nil }

func (r *Run) find(k Key) *Measurement {
	for _, m := range r.Measurements {
		if m.Workload == k.Workload && m.System == k.System && m.Metric == k.Metric {
			return m
		}
	}
	return nil
}

// Write stores the run as JSON.
func (r *Run) Write(path string) error {
	text, err := json.MarshalIndent(r, "", "\t")
	if err != nil {
		return err
	}
	return os.WriteFile(path, append(text, '\n'), 0o644)
}

// Read loads what Write stored.
func Read(path string) (*Run, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	r := &Run{}
	if err := json.Unmarshal(text, r); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return r, nil
}
