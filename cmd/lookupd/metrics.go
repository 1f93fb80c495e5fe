package main

import (
	"cmp"
	"context"
	"errors"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	armon "github.com/armon/go-metrics"
	armonprom "github.com/armon/go-metrics/prometheus"
	gometrics "github.com/hashicorp/go-metrics"
	gometricsprom "github.com/hashicorp/go-metrics/prometheus"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/cmd/internal/build"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
	"github.com/lookupd/lookupd/store"
)

// newMetricsRegistry returns what /metrics shows: lookupd's own metrics, added
// by whoever makes them, Go's, and those of raft, raft-boltdb and memberlist.
func newMetricsRegistry() (*prometheus.Registry, error) {
	reg := prometheus.NewRegistry()
	info := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "lookupd_build_info", Help: "Always 1; the labels tell the version."}, []string{"version", "goversion", "revision"})
	info.WithLabelValues(version, runtime.Version(), cmp.Or(build.Revision(), "unknown")).Set(1)
	reg.MustRegister(info, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return reg, errors.Join(showLibraries(reg), showRaftBoltDB(reg))
}

// showLibraries adds the metrics of raft and memberlist, which report to a global registry.
func showLibraries(reg prometheus.Registerer) error {
	sink, err := gometricsprom.NewPrometheusSinkFrom(gometricsprom.PrometheusOpts{Registerer: reg})
	if err != nil {
		return err
	}
	cfg := gometrics.DefaultConfig("")
	cfg.EnableHostname, cfg.EnableRuntimeMetrics = false, false
	_, err = gometrics.NewGlobal(cfg, sink)
	return err
}

// showRaftBoltDB does the same for raft-boltdb, which has kept an older version of that registry.
func showRaftBoltDB(reg prometheus.Registerer) error {
	sink, err := armonprom.NewPrometheusSinkFrom(armonprom.PrometheusOpts{Registerer: reg, Name: "raft_boltdb"})
	if err != nil {
		return err
	}
	cfg := armon.DefaultConfig("")
	cfg.EnableHostname, cfg.EnableRuntimeMetrics = false, false
	_, err = armon.NewGlobal(cfg, sink)
	return err
}

// gauges is a collector of what is counted elsewhere anyway.
type gauges func(show)

// show shows a value; labelAndValue is empty for a gauge without a label.
type show func(name, help string, value float64, labelAndValue ...string)

// Describe says nothing: labels are known when they are shown.
func (gauges) Describe(chan<- *prometheus.Desc) {}

// Collect sends the numbers of this moment.
func (g gauges) Collect(out chan<- prometheus.Metric) {
	g(func(name, help string, value float64, labelAndValue ...string) {
		labels, kind := prometheus.Labels{}, prometheus.GaugeValue
		for i := 0; i < len(labelAndValue); i += 2 {
			labels[labelAndValue[i]] = labelAndValue[i+1]
		}
		if strings.HasSuffix(name, "_total") {
			kind = prometheus.CounterValue
		}
		out <- prometheus.MustNewConstMetric(prometheus.NewDesc(name, help, nil, labels), kind, value)
	})
}

// gauges shows this peer, once all of it is open.
func (d *daemon) gauges(show show) {
	show("lookupd_declared_pending", "Registrations received by this peer that are not committed yet.", float64(d.sessions.Load().Stats().DeclaredPending))
	show("lookupd_nsqds_without_channels", "Connected nsqds that created a topic and did not get its channels from this peer.", float64(len(d.sessions.Load().WithoutChannels())))
	show("lookupd_memory_live_bytes", "Memory in use, without garbage.", float64(memoryUse().inUse))
	show("lookupd_disk_free_bytes", "Free space at -data-path.", float64(d.pressure.disk.Load()))
	show("lookupd_disk_low", "1 while this peer rejects new topics and channels, because less than -min-free-disk is free.", boolean(d.pressure.diskLow.Load()))
	show("lookupd_log_lines_dropped_total", "Log lines that were not written because nobody read the log.", float64(d.logDropped()))
	show("lookupd_insecure", "1 if the peer or gossip port is reachable by others without certificates or a key.", boolean(d.o.unprotected() != ""))

	const entries = "Number of entries in this peer's copy of the registry."
	_ = d.node.View(func(v *store.View) error { // fails only while the peer stops
		c := v.Counts()
		show("lookupd_topics", entries, float64(c.Topics))
		show("lookupd_channels", entries, float64(c.Channels))
		show("lookupd_registrations", entries, float64(c.Registrations))
		return nil
	})
	for _, l := range *d.limits.Load() {
		show("lookupd_limit_used_ratio", "Used share of a limit: 1 is full. Measured every 10 s.", l.Share(), "limit", l.Of)
	}
	show("lookupd_serving", "1 if this peer can serve linearizable lookups and commit changes.",
		boolean(d.node.Serving() == nil))
	raft := d.node.RaftInfo()
	show("lookupd_raft_is_leader", "1 on the leader.", boolean(raft.IsLeader))
	show("lookupd_raft_has_leader", "1 if this peer knows a leader.", boolean(raft.HasLeader))
	show("lookupd_raft_term", "Current term.", float64(raft.Term))
	show("lookupd_raft_commit_index", "Index of the last entry that this peer knows to be committed.", float64(raft.CommitIndex))
	show("lookupd_raft_last_contact_seconds", "Time since the last contact with the leader; 0 on the leader, -1 if there was none.", raft.LastContact.Seconds())
	show("lookupd_applied_index", "Index of the last entry applied to this peer's registry.", float64(raft.AppliedIndex))

	const expiry = "When others cease to accept the certificate of a listener."
	if ends, ok := d.node.CertificateEnds(); ok {
		show("lookupd_certificate_expiry_timestamp_seconds", expiry, float64(ends.Unix()), "listener", "peer")
	}
	if d.shown != nil {
		show("lookupd_certificate_expiry_timestamp_seconds", expiry, float64(d.shown.current.Load().Ends().Unix()), "listener", "http")
	}

	errors := *d.fileErrors.lasting.Load()
	for _, s := range d.o.secretFiles() {
		if s.given() {
			failed := slices.ContainsFunc(errors, func(e cluster.FileError) bool { return e.Setting == s.setting() })
			show("lookupd_file_errors", "1 while the files of a setting cannot be loaded.", boolean(failed), "setting", s.setting())
		}
	}

	// The HTTP port shows its own, under the same names and words.
	const open, refused = "Open connections.", "Refused connections and requests."
	tcp := d.tcp.Stats()
	show("lookupd_connections", open, float64(tcp.Connections), "listener", "tcp")
	show("lookupd_connections", open, float64(d.node.PeerConnections()), "listener", "peer")
	for reason, n := range tcp.Refused {
		show("lookupd_refused_total", refused, float64(n), "listener", "tcp", "reason", strings.ToLower(reason))
	}
	show("lookupd_refused_total", refused, float64(d.node.Refused()), "listener", "peer", "reason", "connections")
}

func boolean(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// statusEvery bounds how often a scrape asks the other peers: anybody may scrape.
const statusEvery = time.Second

// members shows the cluster as this peer sees it, and what this peer counts at
// some cost. It reads what /v1/status reads, so that alerts and operators are told the same.
type members struct {
	status   func(context.Context) (cluster.Status, error)
	sizes    func() cluster.Sizes
	sessions func() session.Stats

	mu   sync.Mutex // held while the others are asked, so that other scrapes wait
	at   time.Time
	last func(show)
}

// show shows nothing if the state cannot be read: the peer is stopping.
func (m *members) show(to show) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Since(m.at) > statusEvery {
		m.last = func(show) {}
		if status, err := m.status(context.Background()); err == nil { // it bounds itself
			sizes, sessions := m.sizes(), m.sessions()
			m.last = func(to show) { showCluster(to, status, sizes, sessions) }
		}
		m.at = time.Now()
	}
	m.last(to)
}

func showCluster(show show, s cluster.Status, sizes cluster.Sizes, sessions session.Stats) {
	byState := func(name, help string, counts map[string]int) {
		for state, n := range counts {
			show(name, help, float64(n), "state", state)
		}
	}
	orphans := 0
	foreign, missing := map[registry.NodeID]bool{}, map[registry.ProducerID]bool{}
	suffrage := map[string]int{"voter": 0, "non-voter": 0, "joining": 0}
	taken := map[string]bool{}
	for _, p := range s.Peers {
		orphans += p.Orphans
		for _, other := range p.Foreign {
			if other.InJoin {
				foreign[other.ID] = true
			}
		}
		for _, nsqd := range p.Missing {
			missing[nsqd] = true
		}
		role := p.Role
		if role == cluster.RoleLeader {
			role = cluster.RoleVoter
		}
		suffrage[string(role)]++
		// A peer that lost its disk and its successor have one name for a while.
		name := p.Name
		if taken[name] {
			name = string(p.ID)
		}
		taken[name] = true
		if p.Name != s.SeenBy { // itself it always reaches
			show("lookupd_peer_up", "1 if the other peer answers this one and works.", boolean(p.Health == cluster.HealthOK), "peer", name)
		}
		if p.Health != cluster.HealthDown {
			show("lookupd_peer_lag_entries", "Number of entries that the other peer is behind.", float64(p.Lag), "peer", name)
		}
	}
	suffrage["foreign"] = len(foreign)
	for name, n := range suffrage {
		show("lookupd_peers", "Known peers; the foreign ones are in -join, and belong to other clusters.", float64(n), "suffrage", name)
	}
	show("lookupd_healthy", "1 if the cluster is healthy, as this peer sees it.", boolean(s.State == cluster.StateHealthy))
	show("lookupd_failure_tolerance", "Number of voters that may fail before the cluster stops.", float64(s.Tolerance))
	show("lookupd_orphans", "nsqd sessions whose peer is gone.", float64(orphans))
	show("lookupd_nsqds_missing", "nsqds that left the registry and still run, so no consumer finds them.", float64(len(missing)))
	show("lookupd_lost_topics", "Topics that had nsqds, and of which lookups return none now.", float64(s.LostTopics))
	show("lookupd_states_differ", "1 if another peer has different data at the same index.", boolean(s.StatesDifferAt > 0))
	if s.Leader != s.SeenBy { // one peer tells, so that sums are right
		orphans = 0
	}
	byState("lookupd_sessions", "nsqd sessions by state: open or suspended on this peer; the leader also reports the orphans of lost peers.",
		map[string]int{"orphan": orphans, "open": sessions.Sessions - sessions.Suspended, "suspended": sessions.Suspended})
	byState("lookupd_producers", "Producers in the registry by state; lookups leave out suspended ones.",
		map[string]int{"active": sizes.ActiveProducers, "suspended": sizes.SuspendedProducers})
	byState("lookupd_gossip_members", "Peers seen by gossip (alive), and peers of the cluster that it does not see (absent).",
		map[string]int{"alive": sizes.GossipAlive, "absent": sizes.GossipAbsent})
	show("lookupd_tombstones", "Number of entries in this peer's copy of the registry.", float64(sizes.Tombstones))
	show("lookupd_log_bytes", "Size of the log file, which never shrinks.", float64(sizes.LogBytes))
	show("lookupd_state_bytes", "Size of the registry's file.", float64(sizes.StateBytes))
	begun := 0.0
	if !sizes.LastSnapshot.IsZero() {
		begun = float64(sizes.LastSnapshot.UnixMilli()) / 1000
	}
	show("lookupd_snapshot_timestamp_seconds", "Time of this peer's latest snapshot, 0 if there is none.", begun)
}

const measureLimitsEvery = 10 * time.Second

// measureLimits notes how much of each limit is used, for checks and alerts. What clients
// use up and who asks must not pay for the walk through the registry.
func (d *daemon) measureLimits() {
	limits := session.LimitsFor(d.o.maxRegistrations)
	var uses []cluster.LimitUse
	add := func(of string, used, most int) { uses = append(uses, cluster.LimitUse{Of: of, Used: used, Most: most}) }
	_ = d.node.View(func(v *store.View) error { // fails only while the peer stops
		c, fullest := v.Counts(), 0
		if c.Channels >= limits.Channels/2 { // else no topic is near its limit
			fullest = v.MostChannels()
		}
		add("registrations", c.Registrations, limits.InAll)
		add("topics", c.Topics, limits.Topics)
		add("channels", c.Channels, limits.InAll)
		add("channels of one topic", fullest, limits.Channels)
		return nil
	})
	connection, address := d.sessions.Load().MostDeclared()
	add("registrations of one nsqd", connection, limits.Registrations)
	add("registrations from one address", address, limits.FromAddress)
	tcp := d.tcp.Stats()
	add("nsqd connections", tcp.Connections, d.o.tcp.MaxConnections)
	add("nsqd connections from one address", tcp.FromOneAddress, d.o.tcp.MaxConnectionsPerAddress)
	open, fromOne := d.http.Connections()
	add("HTTP connections", open, d.o.maxHTTPConnections())
	add("HTTP connections from one address", fromOne, d.o.tcp.MaxConnectionsPerAddress)
	if most := d.pressure.mostMemory; most > 0 {
		add("bytes of memory", int(memoryUse().inUse), int(most))
	}
	d.limits.Store(&uses)
}
