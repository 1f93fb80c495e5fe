package lab

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
)

// NSQD is a real nsqd, as its clients see it. Start must not run concurrently with other methods.
type NSQD struct {
	*supervisor.Process
	// Host and Ports are what the nsqd announces.
	Host  string
	Ports supervisor.NSQPorts
	Data  string // Data is the data directory.
	// Hostname is set if the nsqd belongs to a Fleet, as are machine and cfg.
	Hostname string

	machine      *Host
	cfg          supervisor.NSQDConfig
	httpAddress  string       // httpAddress is set if the announced address does not lead to this nsqd alone.
	httpsAddress string       // httpsAddress is set if the nsqd requires TLS.
	move         func() error // move is set if the nsqd gets a new address when it restarts.
	started      time.Time
}

// Start starts the process, and does not wait until it listens.
func (d *NSQD) Start() error {
	if d.move != nil && !d.started.IsZero() && !d.Running() {
		if err := d.move(); err != nil {
			return err
		}
	}
	d.started = time.Now()
	return d.Process.Start()
}

// Stop stops the nsqd, and returns an error unless it has saved its data. nsqd serves before it handles SIGTERM, and
// gives no sign when it does, so Stop lets it run for a minimum time.
func (d *NSQD) Stop(timeout time.Duration) error {
	const minUptime = 250 * time.Millisecond
	time.Sleep(minUptime - time.Since(d.started))
	if err := d.Process.Stop(timeout); err != nil {
		return err
	}
	if code := d.ExitCode(); code != 0 {
		return fmt.Errorf("%s has not shut down: exit code %d, signal %v", d.Name(), code, d.EndedBy())
	}
	return nil
}

// WaitReady waits until the nsqd responds at its URL.
func (d *NSQD) WaitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	err := supervisor.Poll(ctx, func(ctx context.Context) error {
		_, err := Request(ctx, http.MethodGet, d.URL()+"/ping", "")
		return err
	})
	if err != nil {
		return fmt.Errorf("%s: %w\n%s", d.Name(), err, d.LogTail())
	}
	return nil
}

// TCPAddress returns the address to which consumers connect.
func (d *NSQD) TCPAddress() string { return hostPort(d.Host, d.Ports.TCP) }

// URL returns the base URL of the nsqd's HTTP API.
func (d *NSQD) URL() string {
	if d.httpsAddress != "" {
		return "https://" + d.httpsAddress
	}
	return "http://" + cmp.Or(d.httpAddress, hostPort(d.Host, d.Ports.HTTP))
}

// Post sends a request, and returns an error unless the status is 200.
func (d *NSQD) Post(ctx context.Context, path, body string) error {
	_, err := Request(ctx, http.MethodPost, d.URL()+path, body)
	return err
}

// Publish publishes messages as soon as the nsqd accepts a connection. Right after Start, they usually arrive before
// the nsqd has connected to its lookup servers.
func (d *NSQD) Publish(ctx context.Context, topic string, bodies ...string) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for ; ; time.Sleep(time.Millisecond) {
		err := d.Post(ctx, "/mpub?topic="+url.QueryEscape(topic), strings.Join(bodies, "\n"))
		if !errors.Is(err, syscall.ECONNREFUSED) || !d.Running() {
			return err
		}
	}
}

// Topics returns the nsqd's topics by name, with their channels and consumers.
func (d *NSQD) Topics(ctx context.Context) (map[string]nsqstats.Topic, error) {
	body, err := Request(ctx, http.MethodGet, d.URL()+"/stats?format=json&include_mem=false", "")
	if err != nil {
		return nil, err
	}
	stats, err := nsqstats.Parse(body, "")
	return stats.ByName(), err
}

// SetLookupds replaces the TCP addresses of the running nsqd's lookup servers. The nsqd then closes its connections to
// the others, and connects to the new ones. The change lasts until it restarts.
func (d *NSQD) SetLookupds(ctx context.Context, lookupds ...string) error {
	body, err := json.Marshal(append([]string{}, lookupds...))
	if err != nil {
		return err
	}
	_, err = Request(ctx, http.MethodPut, d.URL()+"/config/nsqlookupd_tcp_addresses", string(body))
	return err
}

// Write is a POST that an nsqd has logged. nsqd logs all but those that publish.
type Write struct {
	URI    string
	Source string // Source is an IP address.
}

var loggedWrite = regexp.MustCompile(`INFO: \d+ POST (\S+) \(([\d.]+):\d+\)`)

// Writes returns the writes that other hosts have sent to an nsqd of a Fleet since it got its disk, including those
// that it has refused. It omits those from the network of this process.
func (d *NSQD) Writes() ([]Write, error) {
	log, err := os.ReadFile(d.LogPath())
	if err != nil {
		return nil, err
	}
	var writes []Write
	for _, match := range loggedWrite.FindAllStringSubmatch(string(log), -1) {
		if match[2] != Address {
			writes = append(writes, Write{URI: match[1], Source: match[2]})
		}
	}
	return writes, nil
}

// BlockWrites resets each connection on which an nsqd of a Fleet gets a POST to one of the paths, before the nsqd sees
// the request. The rule stays with the address if the nsqd moves.
func (d *NSQD) BlockWrites(paths ...string) (*Rule, error) {
	var filters [][]string
	for _, path := range paths {
		filters = append(filters, []string{
			"-p", "tcp", "-m", "string", "--algo", "bm", "--string", "POST " + path,
			"-j", "REJECT", "--reject-with", "tcp-reset",
		})
	}
	return d.machine.network.filter(d.machine, filters...)
}

// NSQLookupdConfig describes an nsqlookupd.
type NSQLookupdConfig struct {
	Name string
	Path string // Path is the path of the executable.
	Dir  string // Dir receives the log.
	Host *Host  // If Host is nil, the nsqlookupd runs on loopback.
	Args []string
}

// NSQLookupd is a real nsqlookupd.
type NSQLookupd struct {
	*supervisor.Process
	TCPAddress, HTTPAddress string
}

// NewNSQLookupd adds an nsqlookupd to a group, without starting it. It uses free ports, so it can share a peer's host.
func NewNSQLookupd(g *supervisor.Group, cfg NSQLookupdConfig) (*NSQLookupd, error) {
	ports, err := testutil.FreePorts(2)
	if err != nil {
		return nil, err
	}
	host, wrap := supervisor.Loopback, []string(nil)
	if cfg.Host != nil {
		host, wrap = cfg.Host.Client, cfg.Host.Wrap()
	}
	l := &NSQLookupd{TCPAddress: hostPort(host, ports[0]), HTTPAddress: hostPort(host, ports[1])}
	args := []string{"-tcp-address", l.TCPAddress, "-http-address", l.HTTPAddress, "-broadcast-address", host}
	l.Process = g.NewProcess(supervisor.Spec{
		Name: cfg.Name, Path: cfg.Path, Wrap: wrap, Args: append(args, cfg.Args...),
		Log:   filepath.Join(cfg.Dir, cfg.Name+".log"),
		Ready: func(ctx context.Context) error { return supervisor.WantOK(ctx, "http://"+l.HTTPAddress+"/ping") },
	})
	return l, nil
}

// httpClient keeps no connections, because one to a process that has restarted would fail the next request.
var httpClient = &http.Client{
	Timeout:   startTimeout,
	Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}},
}

// Request uses a new connection. It returns the body of the response, or an error unless its status is 200.
func Request(ctx context.Context, method, target, body string) ([]byte, error) {
	return request(ctx, httpClient, method, target, body)
}

// AdminRequest is Request with the local token of the peer at target, and without a body.
func AdminRequest(ctx context.Context, method, target string) ([]byte, error) {
	client := &http.Client{Timeout: httpClient.Timeout, Transport: testutil.AsOperator(httpClient.Transport)}
	return request(ctx, client, method, target, "")
}

func request(ctx context.Context, client *http.Client, method, target, body string) ([]byte, error) {
	r, err := http.NewRequestWithContext(ctx, method, target, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	response, err := client.Do(r)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	content, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s %s: %s: %.200s", method, target, response.Status, content)
	}
	return content, err
}
