package main

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/httpapi"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
	"github.com/lookupd/lookupd/store/datadir"
	"github.com/lookupd/lookupd/tcpproto"
)

// daemon is one lookupd peer. start and stop are called once each, by one
// goroutine; stop also undoes a start that failed half way.
type daemon struct {
	o       *options
	log     *journal
	onFatal func(error)
	// logDropped returns how many lines of the log were not written.
	logDropped func() uint64
	stopped    chan struct{} // closed by stop, for what every does
	running    sync.WaitGroup

	pressure *pressure
	dir      *datadir.Dir
	node     *cluster.Node
	sessions atomic.Pointer[session.Manager] // the node asks for their numbers from the start
	// Where nsqds and peers reach these ports, no string before they listen.
	httpTold, tcpTold atomic.Value
	limits            atomic.Pointer[[]cluster.LimitUse] // as last measured; nil before
	leavers           leavers
	http              *httpapi.Server
	shown             *serverCertificate // by http; nil for none

	fileErrors struct {
		last    []cluster.FileError // lookAtFiles'
		lasting atomic.Pointer[[]cluster.FileError]
		closed  atomic.Bool // clients are refused for want of a file since the start
	}
	tcp *tcpproto.Server
}

func newDaemon(o *options, log *journal, onFatal func(error)) *daemon {
	d := &daemon{o: o, log: log, onFatal: onFatal, logDropped: func() uint64 { return 0 }, stopped: make(chan struct{}), pressure: newPressure(o, log.Logger)}
	d.fileErrors.last = o.lateFiles
	d.fileErrors.lasting.Store(&o.lateFiles)
	d.fileErrors.closed.Store(closed(o.lateFiles))
	return d
}

// every does something again and again until the peer stops.
func (d *daemon) every(interval time.Duration, do func()) {
	d.running.Go(func() {
		ticker := time.NewTicker(interval)
		defer ticker.Stop()
		for {
			select {
			case <-d.stopped:
				return
			case <-ticker.C:
				do()
			}
		}
	})
}

// start opens everything and returns; it does not wait for a leader.
func (d *daemon) start() (err error) {
	defer func() {
		if err != nil {
			err = errors.Join(err, d.stop())
		}
	}()
	if d.dir, err = datadir.Open(d.o.dataPath); err != nil {
		return err
	}
	for _, warning := range d.dir.Warnings() {
		d.log.Warn(warning)
	}
	if err = d.checkFiles(); err != nil {
		return err
	}
	if err = d.o.tryPorts(); err != nil {
		return err
	}
	d.pressure.start(d.every)
	reg, err := newMetricsRegistry()
	if err != nil {
		return err
	}
	if d.o.httpCertificate.Given() { // before the node, which tells others when it ends
		if d.shown, err = openServerCertificate(d.o.httpCertificate, d.log); err != nil {
			return err
		}
		d.every(lookEvery, d.shown.look)
	}
	d.every(lookEvery, d.lookAtFiles)
	node := d.o.node
	node.Dir, node.Version, node.Logger = d.dir, version, d.log.Logger
	node.Describe, node.OnFatal, node.DiskLow = d.describe, d.onFatal, d.pressure.diskLow.Load
	node.WaitForDiskSpace = d.o.onNoQuorum == "stale"
	node.Metrics = cluster.NewMetrics(reg)
	d.node = cluster.New(node)
	if err = d.node.Open(); err != nil {
		d.node = nil // Open closed it
		return err
	}
	sessions := session.NewManager(session.Config{
		Node: d.node.ID(), Epoch: d.node.Epoch(), InactiveTimeout: d.o.node.InactiveTimeout,
		Cluster: d.node, Logger: d.log.Logger, NSQDs: nameLister{},
		Limits: session.LimitsFor(d.o.maxRegistrations),
	})
	sessions.Start()
	d.sessions.Store(sessions)
	if err = d.openHTTP(reg, sessions); err != nil {
		return err
	}
	if err = d.openTCP(sessions, tcpproto.NewMetrics(reg)); err != nil {
		return err
	}
	d.measureLimits()
	d.every(measureLimitsEvery, d.measureLimits)
	d.every(askLeaversEvery, func() { d.leavers.look(d.node.View) })
	members := &members{status: d.node.Status, sizes: d.node.Sizes, sessions: sessions.Stats}
	reg.MustRegister(gauges(d.gauges), gauges(members.show))
	d.announce()
	return nil
}

func (d *daemon) openHTTP(reg *prometheus.Registry, sessions *session.Manager) (err error) {
	cfg := d.o.http
	cfg.Version, cfg.Logger, cfg.Process = version, d.log.Logger, d
	cfg.Cluster, cfg.Sessions = d.node, sessions
	cfg.Metrics = promhttp.HandlerFor(reg, promhttp.HandlerOpts{})
	cfg.Counters = httpapi.NewMetrics(reg)
	cfg.AdminHosts = []string{d.o.tcp.BroadcastAddress, d.o.tcp.Hostname}
	if d.shown != nil {
		cfg.Certificate = func() *tls.Certificate {
			own := d.shown.current.Load().Own()
			return &own
		}
	}
	cfg.Registry, cfg.Overloaded = session.LimitsFor(d.o.maxRegistrations), d.pressure.memoryHigh.Load
	cfg.MaxConnections, cfg.MaxConnectionsPerAddress = d.o.maxHTTPConnections(), d.o.tcp.MaxConnectionsPerAddress
	cfg.OnNoQuorumStale, cfg.Closed = d.o.onNoQuorum == "stale", d.fileErrors.closed.Load
	d.http = httpapi.New(cfg)
	if err = d.http.Open(); err != nil {
		return err
	}
	d.httpTold.Store(d.advertised(d.http.Addr()))
	return nil
}

func (d *daemon) openTCP(sessions *session.Manager, metrics *tcpproto.Metrics) error {
	cfg := d.o.tcp
	cfg.Version, cfg.Logger, cfg.Metrics = version, d.log.Logger, metrics
	cfg.HTTPPort, cfg.Overloaded = d.httpPort, d.pressure.memoryHigh.Load
	cfg.Open = func(p registry.ProducerInfo) (tcpproto.Session, error) {
		d.leavers.note(p)
		return sessions.Open(p)
	}
	d.tcp = tcpproto.New(cfg)
	err := d.tcp.Open()
	if err == nil {
		d.tcpTold.Store(d.advertised(d.tcp.Addr()))
	}
	return err
}

func (d *daemon) advertised(at net.Addr) string {
	return net.JoinHostPort(d.o.tcp.BroadcastAddress, strconv.Itoa(at.(*net.TCPAddr).Port))
}

func (d *daemon) httpPort() int { return d.http.Addr().(*net.TCPAddr).Port }

// mostWithoutChannels is how many nsqds of this kind a status names.
const mostWithoutChannels = 10

// describe adds to this peer's status what the node does not know.
func (d *daemon) describe(p *cluster.PeerStatus) {
	p.HTTPAddress, _ = d.httpTold.Load().(string)
	p.TCPAddress, _ = d.tcpTold.Load().(string)
	p.FreeDisk, p.Security = d.pressure.disk.Load(), d.security()
	if low := d.pressure.diskLow.Load(); low || p.FreeDisk > 0 { // Otherwise the disk could not be measured.
		p.DiskLow = &low
	}
	p.OnNoQuorum = api.NoQuorumMode(d.o.onNoQuorum)
	if sessions := d.sessions.Load(); sessions != nil {
		stats := sessions.Stats()
		p.Sessions, p.Pending, p.PendingMS = stats.Sessions, stats.DeclaredPending, stats.PendingFor.Milliseconds()
		p.Shared = append(p.Shared, sessions.SharedAddresses()...)
		without := sessions.WithoutChannels()
		p.WithoutChannels = without[:min(len(without), mostWithoutChannels)]
	}
	if limits := d.limits.Load(); limits != nil {
		p.Limits = *limits
	}
	if missing := d.leavers.missing.Load(); missing != nil {
		p.Missing = *missing
	}
}

// announce says, once, what an operator needs to know about this start.
func (d *daemon) announce() {
	d.log.Info("lookupd "+version, "go", runtime.Version(), "node", d.node.ID(), "data", d.o.dataPath, "epoch", d.node.Epoch())
	listening := func(what string, address net.Addr, more ...any) {
		if d.o.logFormat == "nsq" { // programs wait for nsqlookupd's words
			d.log.Info(what+": listening on "+address.String(), more...)
		} else {
			d.log.Info(what+": listening", append([]any{"address", address}, more...)...)
		}
	}
	listening("TCP", d.tcp.Addr())
	listening("HTTP", d.http.Addr(), "advertised", d.httpTold.Load())
	d.log.Info("peers: listening", "peer-address", d.o.node.PeerAddress, "advertised", d.node.PeerAddr(), "gossip-address", d.o.node.GossipAddress, "gossip-advertised", d.node.GossipAddr())
	if host, _ := splitAddress(d.tcp.Addr().String()); !isLoopback(host) && isLoopback(d.o.tcp.BroadcastAddress) {
		d.log.Warn("-broadcast-address is a loopback address: set it to one that nsqds on other hosts can reach", "broadcast-address", d.o.tcp.BroadcastAddress)
	}
	if zone := strings.TrimPrefix(os.Getenv("TZ"), ":"); zone != "" && zone != "UTC" && time.Local.String() == "UTC" {
		d.log.Warn("unknown time zone, logging in UTC: set TZ to a name such as Europe/Berlin", "TZ", zone)
	}
	if missing := d.o.unprotected(); missing != "" {
		d.log.Warn("running with -insecure: anyone who can reach the peer and gossip ports can change the cluster", "without", missing)
	}
	for name, path := range map[string]string{
		"admin-token-file": d.o.http.AdminTokenFile, "lookup-token-file": d.o.http.LookupTokenFile, "write-token-file": d.o.http.WriteTokenFile,
	} {
		if info, err := os.Stat(path); err == nil && info.Mode().Perm()&0o007 != 0 {
			d.log.Warn("every user of this host can read the token: chmod 0600 the file", name, path)
		}
	}
	if n := d.o.node.BootstrapExpect; n == 2 || n == 4 {
		d.log.Warn("an even number of peers adds no safety: use 3 or 5", "bootstrap-expect", n)
	}
}

// stopTimes divides -stop-timeout: three fifths for the hand-over, one for open
// requests. What is left is for gossip, raft and the files.
func stopTimes(limit time.Duration) (handOver, requests time.Duration) {
	return limit / 5 * 3, limit / 5
}

// stop ends everything in order and closes no session: until its nsqd comes
// back to this or another peer, a producer stays in the answers.
func (d *daemon) stop() error {
	var errs []error
	if d.http != nil {
		d.http.SetStopping()
	}
	handOver, requests := stopTimes(d.o.stopTimeout)
	if d.node != nil {
		ctx, cancel := context.WithTimeout(context.Background(), handOver)
		d.node.HandOver(ctx)
		cancel()
	}
	ctx, cancel := context.WithTimeout(context.Background(), requests)
	defer cancel()
	if sessions := d.sessions.Load(); sessions != nil {
		sessions.Close()
	}
	if d.tcp != nil {
		errs = append(errs, d.tcp.Close(ctx))
	}
	if d.http != nil {
		errs = append(errs, d.http.Close(ctx))
	}
	if d.node != nil {
		errs = append(errs, d.node.Close())
	}
	close(d.stopped)
	d.running.Wait()
	if d.dir != nil {
		errs = append(errs, d.dir.Close())
	}
	return errors.Join(errs...)
}
