// Record writes what a build of lookupd leaves behind, for the tests of the releases after it:
//
//	go run ./released/record DIR released/testdata/COMMIT
//
// DIR holds the build: lookupd and lookupctl. The folder COMMIT gets
//
//	data.tgz        the data directories of three stopped peers, a, b and c
//	answers.txt     what a peer answered just before: a path and the answer in each line
//	backup.snap     'lookupctl snapshot save'
//	secrets.tgz     'lookupctl secrets init'
//	migration.json  'lookupctl migrate plan'
//	config.toml     'lookupd -print-config'
//	flags.txt       'lookupd -help-all'
//	commands.txt    the commands of lookupctl with their flags
//	routes.txt      the routes that docs/http-api.md lists
//	schema          docs/schema
//
// The registry has the topics live (nsqds one and two), mail#ephemeral, old, and lonely with
// channel nobody, which no nsqd has. Nsqd one is being drained, two has a tombstone for
// live, and an address in the network outside. Three was drained and is away.
package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
	v1 "github.com/lookupd/lookupd/internal/v1"
	"github.com/lookupd/lookupd/test/lab"
)

const within = 2 * time.Minute

func main() {
	log.SetFlags(0)
	if len(os.Args) != 3 {
		log.Fatal("usage: record DIR-OF-THE-BUILD DIR-FOR-THE-RECORDING")
	}
	ctx, cancel := context.WithTimeout(context.Background(), within)
	defer cancel()
	r := recorder{lookupd: filepath.Join(os.Args[1], "lookupd"), lookupctl: filepath.Join(os.Args[1], "lookupctl"), out: os.Args[2]}
	if err := r.record(ctx); err != nil {
		log.Fatal(err)
	}
}

type recorder struct{ lookupd, lookupctl, out string }

func (r recorder) record(ctx context.Context) error {
	work, err := os.MkdirTemp("", "record-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	if err := os.MkdirAll(r.out, 0o755); err != nil {
		return err
	}
	return errors.Join(r.recordData(ctx, work), r.recordSecrets(ctx, work), r.recordInterfaces(ctx))
}

// run returns what a command prints.
func run(ctx context.Context, name string, args ...string) (string, error) {
	output, err := exec.CommandContext(ctx, name, args...).Output()
	if failed := new(exec.ExitError); errors.As(err, &failed) {
		err = fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, failed.Stderr)
	}
	return string(output), err
}

func (r recorder) write(name, content string) error {
	return os.WriteFile(filepath.Join(r.out, name), []byte(content), 0o644)
}

func (r recorder) pack(ctx context.Context, name, dir string, content ...string) error {
	_, err := run(ctx, "tar", append([]string{"czf", filepath.Join(r.out, name), "--owner=root:0", "--group=root:0", "--sort=name", "-C", dir}, content...)...)
	return err
}

func (r recorder) recordSecrets(ctx context.Context, work string) error {
	if _, err := run(ctx, r.lookupctl, "secrets", "init", "--http", "host1", filepath.Join(work, "secrets")); err != nil {
		return err
	}
	return r.pack(ctx, "secrets.tgz", work, "secrets")
}

// recordInterfaces writes what programs of users rely on.
func (r recorder) recordInterfaces(ctx context.Context) error {
	config, err := run(ctx, r.lookupd, "-print-config")
	flags, flagsErr := run(ctx, r.lookupd, "-help-all")
	commands, commandsErr := r.commands(ctx)
	api, apiErr := os.ReadFile("../docs/http-api.md")
	var routes []string
	for _, match := range routeOfDocument.FindAllStringSubmatch(string(api), -1) {
		routes = append(routes, match[1])
	}
	schema := filepath.Join(r.out, "schema")
	return errors.Join(err, flagsErr, commandsErr, apiErr,
		r.write("config.toml", config), r.write("flags.txt", flags),
		r.write("commands.txt", strings.Join(commands, "\n")+"\n"), r.write("routes.txt", strings.Join(routes, "\n")+"\n"),
		os.RemoveAll(schema), os.CopyFS(schema, os.DirFS("../docs/schema")))
}

var (
	routeOfDocument = regexp.MustCompile("(?m)^\\| \\[?`([A-Z]+ /(?:v1/|livez|readyz|metrics)[^?` ]*)")
	flagOfHelp      = regexp.MustCompile(`(?m)^\s+(?:-\w, )?(--[\w-]+)`)
	commandsOfHelp  = regexp.MustCompile(`(?mi)^(?:\w.* )?commands:\n((?:  .*\n)+)`)
	commandOfHelp   = regexp.MustCompile(`(?m)^  ([\w-]+)`)
)

// commands returns a line for each command below path, and one for each flag of it.
func (r recorder) commands(ctx context.Context, path ...string) ([]string, error) {
	help, err := run(ctx, r.lookupctl, append(slices.Clone(path), "--help")...)
	if err != nil {
		return nil, err
	}
	var flags []string
	for _, match := range flagOfHelp.FindAllStringSubmatch(help, -1) {
		flags = append(flags, "  "+match[1])
	}
	slices.Sort(flags)
	lines := append([]string{strings.TrimSpace("lookupctl " + strings.Join(path, " "))}, slices.Compact(flags)...)
	for _, list := range commandsOfHelp.FindAllStringSubmatch(help, -1) { // The help may group its commands.
		for _, match := range commandOfHelp.FindAllStringSubmatch(list[1], -1) {
			below, err := r.commands(ctx, append(slices.Clone(path), match[1])...)
			if err != nil {
				return nil, err
			}
			lines = append(lines, below...)
		}
	}
	return lines, nil
}

func (r recorder) recordData(ctx context.Context, work string) error {
	ports, err := testutil.FreePeerPorts(3)
	if err != nil {
		return err
	}
	group := supervisor.NewGroup()
	defer group.Close()
	cluster := group.NewCluster(supervisor.ClusterConfig{
		// One of the clients passes for an nsqd, and the recording depends on the order of the commits.
		Path: r.lookupd, Dir: work, Ports: ports, Args: []string{"-wait-for-commit=always"},
	})
	if err := cluster.Start(ctx); err != nil {
		return err
	}
	first := cluster.Peers[0]
	address, err := serveAsNSQ(first.TCPAddress())
	if err != nil {
		return err
	}
	port := address.Port
	for _, nsqd := range []struct {
		name        string
		tcp, http   int
		names       []string
		disconnects bool
	}{
		{name: "one", tcp: 4150, http: 1, names: []string{"live", "mail#ephemeral", "live logs#ephemeral"}}, // nothing answers at port 1, so it is not empty
		// The next two share an HTTP port, so the drain finishes only before the second one connects.
		{name: "three", tcp: 4154, http: port, names: []string{"old", "old mail"}, disconnects: true},
		{name: "two", tcp: 4152, http: port, names: []string{"live", "live mail"}},
	} {
		conn, err := connect(ctx, first, nsqd.name, nsqd.tcp, nsqd.http, nsqd.names)
		if err != nil {
			return fmt.Errorf("nsqd %s: %w", nsqd.name, err)
		}
		if nsqd.disconnects {
			if err := drain(ctx, first, fmt.Sprintf("127.0.0.1:%d", nsqd.tcp), true); err != nil {
				return err
			}
			if err := conn.Close(); err != nil {
				return err
			}
			continue
		}
		defer conn.Close()
	}
	if err := drain(ctx, first, "127.0.0.1:4150", false); err != nil {
		return err
	}
	for _, path := range []string{"/channel/create?topic=lonely&channel=nobody", fmt.Sprintf("/topic/tombstone?topic=live&node=127.0.0.1:%d", port)} {
		if _, err := lab.Request(ctx, http.MethodPost, first.URL(path), ""); err != nil {
			return err
		}
	}
	const setAddress = "/v1/addresses/127.0.0.1:4152?network=outside&address=two.example:14152"
	if _, err := lab.AdminRequest(ctx, http.MethodPut, first.URL(setAddress)); err != nil {
		return err
	}
	plan := filepath.Join(work, "migration.json")
	for _, args := range [][]string{
		{"snapshot", "save", filepath.Join(r.out, "backup.snap")},
		{"migrate", "plan", "--file", plan, "--from", address.String()},
	} {
		if _, err := run(ctx, r.lookupctl, append([]string{"-a", first.HTTPAddress(), "-y"}, args...)...); err != nil {
			return err
		}
	}
	content, err := os.ReadFile(plan)
	if err == nil {
		err = r.write("migration.json", string(content))
	}
	if err != nil {
		return err
	}
	var answers strings.Builder
	for _, path := range []string{"/topics", "/lookup?topic=live", "/channels?topic=lonely", "/nodes", "/v1/nsqds", "/v1/addresses", "/v1/history", "/v1/status"} {
		status, answer, err := first.Get(ctx, path)
		if err != nil || status != http.StatusOK {
			return fmt.Errorf("GET %s: %d %w", path, status, err)
		}
		fmt.Fprintf(&answers, "%s %s\n", path, bytes.TrimSpace(answer))
	}
	if err := r.write("answers.txt", answers.String()); err != nil {
		return err
	}
	for _, p := range cluster.Peers {
		if err := p.Stop(within); err != nil {
			return err
		}
	}
	var files []string
	for _, p := range cluster.Peers {
		for _, name := range []string{"node.json", "peers.json", "raft"} {
			files = append(files, filepath.Join(p.Name(), name))
		}
	}
	return r.pack(ctx, "data.tgz", work, files...)
}

// connect registers an nsqd's names.
func connect(ctx context.Context, p *supervisor.Peer, hostname string, tcpPort, httpPort int, names []string) (*v1.Conn, error) {
	conn, err := v1.Dial(ctx, p.TCPAddress(), within)
	if err != nil {
		return nil, err
	}
	identify := v1.Identify(fmt.Sprintf(`{"broadcast_address":"127.0.0.1","hostname":%q,"tcp_port":%d,"http_port":%d,"version":"1.3.0",`+
		`"topology_zone":"zone-1","topology_region":"region-1"}`, hostname, tcpPort, httpPort))
	if answer, err := conn.Call("  V1" + identify); err != nil || !strings.HasPrefix(answer, "{") {
		return nil, fmt.Errorf("IDENTIFY: %q %w", answer, err)
	}
	for _, name := range names {
		if answer, err := conn.Call("REGISTER " + name + "\n"); err != nil || answer != "OK" {
			return nil, fmt.Errorf("REGISTER %s: %q %w", name, answer, err)
		}
	}
	return conn, nil
}

// drain marks the nsqd, and waits until the leader has found it empty if it is to be.
func drain(ctx context.Context, p *supervisor.Peer, nsqd string, finish bool) error {
	_, err := lab.AdminRequest(ctx, http.MethodPut, p.URL("/v1/nsqds/"+nsqd+"?drain=true"))
	if err != nil || !finish {
		return err
	}
	return supervisor.Poll(ctx, func(ctx context.Context) error {
		_, answer, err := supervisor.Get(ctx, p.URL("/v1/nsqds"))
		if err == nil && !strings.Contains(string(answer), `"drained":true`) {
			err = errors.New("nsqd is not drained")
		}
		return err
	})
}

// serveAsNSQ answers as an nsqd without messages does, and as its nsqlookupd.
func serveAsNSQ(lookupds string) (*net.TCPAddr, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	address := listener.Addr().(*net.TCPAddr)
	go func() {
		log.Print(http.Serve(listener, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch r.URL.Path {
			case "/config/nsqlookupd_tcp_addresses":
				fmt.Fprintf(w, `["old:4160", %q]`, lookupds)
			case "/debug/pprof/goroutine": // no program is connected
				fmt.Fprint(w, "1 @ 0x1\n#\t0x1\tgithub.com/nsqio/nsq/nsqd.(*NSQD).Main\n")
			case "/info": // The leader verifies that it has reached the nsqd that it drains.
				_, _ = fmt.Fprint(w, `{"broadcast_address":"127.0.0.1","hostname":"three","tcp_port":4154}`)
			case "/nodes":
				fmt.Fprintf(w, `{"producers":[{"broadcast_address":"127.0.0.1","tcp_port":4152,"http_port":%d,"version":"1.3.0","topics":["live"],"tombstones":[false]}]}`, address.Port)
			default:
				_, _ = fmt.Fprint(w, `{"version":"1.3.0","start_time":1,"topics":[],"producers":[],"channels":[]}`)
			}
		})))
	}()
	return address, nil
}
