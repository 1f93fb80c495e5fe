package e2e_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
)

// composeFile is the one that users start; the test runs it as it stands.
const composeFile = "docker-compose.yml"

// composition is docker-compose.yml, brought up under a name of its own.
type composition struct {
	t       *testing.T
	project string
	command []string // docker compose, or docker-compose
	env     []string
	peers   []string // HTTP addresses, in order a, b, c
	nsqd    string   // HTTP address of the first
	nsqdTCP string
	admin   string
}

// compose builds the images from binaries of this host and gives the
// composition ports that are free. Without an engine the test is skipped.
func compose(t *testing.T) *composition {
	t.Helper()
	c := &composition{t: t, project: fmt.Sprintf("lookupd-e2e-%d", os.Getpid())}
	if out, err := exec.CommandContext(within(t, patience), "docker", "info").CombinedOutput(); err != nil {
		testutil.SkipMissing(t, fmt.Sprintf("a Docker engine (%v: %.300s)", err, out))
	}
	for _, command := range [][]string{{"docker", "compose"}, {"docker-compose"}} {
		if exec.CommandContext(within(t, patience), command[0], append(command[1:], "version")...).Run() == nil {
			c.command = command
			break
		}
	}
	if c.command == nil {
		testutil.SkipMissing(t, "docker compose or docker-compose")
	}
	p, err := testutil.FreePorts(14)
	if err != nil {
		t.Fatal(err)
	}
	name := c.project
	c.env = append(os.Environ(), "COMPOSE_PROJECT_NAME="+name, "LOOKUPD_IMAGE="+name+":lookupd", "NSQ_IMAGE="+name+":nsq")
	for i, key := range []string{
		"A_TCP", "A_HTTP", "B_TCP", "B_HTTP", "C_TCP", "C_HTTP", "NSQD_1_TCP", "NSQD_1_HTTP", "NSQD_2_TCP", "NSQD_2_HTTP", "NSQADMIN",
		"A_HOST", "B_HOST", "C_HOST",
	} {
		c.env = append(c.env, fmt.Sprintf("PORT_%s=%d", key, p[i]))
	}
	c.peers = []string{supervisor.Address(p[1]), supervisor.Address(p[3]), supervisor.Address(p[5])}
	c.nsqdTCP, c.nsqd, c.admin = supervisor.Address(p[6]), supervisor.Address(p[7]), supervisor.Address(p[10])

	t.Cleanup(func() {
		if t.Failed() {
			t.Log(c.try("logs", "--no-color", "--tail", "40"))
		}
		c.run("--profile", "nsq", "down", "--volumes")
		for _, image := range []string{name + ":lookupd", name + ":nsq"} {
			c.exec("docker", "rmi", "--force", image)
		}
	})
	// The image's user must be able to run the programs, whatever the umask of the user who builds them.
	c.exec("sh", "-c", `umask 077 && deploy/image.sh "$0"`, name+":lookupd")
	c.exec("deploy/image.sh", "--nsq", name+":nsq")
	return c
}

// run calls compose on the file, and must succeed.
func (c *composition) run(args ...string) string {
	c.t.Helper()
	return c.exec(c.command[0], append(append(c.command[1:], "-f", composeFile), args...)...)
}

// try is run whose failure does not matter.
func (c *composition) try(args ...string) string {
	out, _ := c.output(c.command[0], append(append(c.command[1:], "-f", composeFile), args...)...)
	return out
}

// exec runs a command in the root of the repository.
func (c *composition) exec(name string, args ...string) string {
	c.t.Helper()
	out, err := c.output(name, args...)
	if err != nil {
		c.t.Fatalf("%s %v: %v\n%s", name, args, err, out)
	}
	return out
}

func (c *composition) output(name string, args ...string) (string, error) {
	const limit = 10 * time.Minute // pulling nothing, building images
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir, cmd.Env = "../..", c.env
	var out, talk bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &talk
	if err := cmd.Run(); err != nil {
		return out.String() + talk.String(), err
	}
	return out.String(), nil
}

// container returns the ID of a service's container. It asks Docker, because docker-compose takes a second to start.
func (c *composition) container(service string) string {
	c.t.Helper()
	const label = "--filter=label=com.docker.compose."
	return strings.TrimSpace(c.exec("docker", "ps", "--all", "--quiet", "--no-trunc",
		label+"project="+c.project, label+"service="+service, label+"oneoff=False"))
}

// waitHealthy waits until Docker calls all these services healthy.
func (c *composition) waitHealthy(services ...string) {
	c.t.Helper()
	must(c.t, supervisor.Poll(within(c.t, 5*patience), func(context.Context) error {
		for _, service := range services {
			id := c.container(service)
			health := strings.TrimSpace(c.exec("docker", "inspect", "--format", "{{.State.Health.Status}}", id))
			if health != "healthy" {
				return fmt.Errorf("%s is %s", service, health)
			}
		}
		return nil
	}))
}

// network returns the name of the network that a container is in.
func (c *composition) network(id string) string {
	c.t.Helper()
	return strings.TrimSpace(c.exec("docker", "inspect", "--format", "{{range $name, $_ := .NetworkSettings.Networks}}{{$name}}{{end}}", id))
}

// addresses are those of services in their network.
func (c *composition) addresses(services ...string) (all []string) {
	c.t.Helper()
	for _, service := range services {
		id := c.container(service)
		all = append(all, strings.TrimSpace(c.exec("docker", "inspect", "--format", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", id)))
	}
	return all
}

// others waits until b and c call the cluster that; meanwhile no answer of
// theirs may lack what was declared.
func (c *composition) others(t *testing.T, state string) {
	t.Helper()
	eventually(t, func(ctx context.Context) error {
		for _, address := range c.peers[1:] {
			if body, err := get(ctx, address, "/channels?topic=orders"); err == nil && !strings.Contains(body, "billing") {
				t.Errorf("%s answers %s", address, body)
			}
			body, err := get(ctx, address, "/v1/status")
			if err != nil {
				return err
			}
			var s clusterStatus
			if err := json.Unmarshal([]byte(body), &s); err != nil {
				return err
			}
			if s.State != state || len(s.Peers) != len(c.peers) {
				return fmt.Errorf("status %s, want %s", body, state)
			}
		}
		return nil
	})
}

// get returns the body of a 200 response. It retries NO_QUORUM.
func get(ctx context.Context, address, path string) (string, error) {
	return withQuorum(ctx, http.MethodGet, "http://"+address+path, "")
}

// absentImage runs make up with a LOOKUPD_IMAGE that neither Docker nor its registry has.
func (c *composition) absentImage(t *testing.T) {
	var requested atomic.Bool
	registry := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v2/" {
			return
		}
		requested.Store(true)
		http.NotFound(w, r)
	}))
	defer registry.Close()
	image := registry.Listener.Addr().String() + "/lookupd:absent"

	out, err := c.output("env", "LOOKUPD_IMAGE="+image, "make", "--old-file=image", "up")
	if err == nil {
		t.Errorf("make up has started an image that does not exist:\n%s", out)
	}
	if !requested.Load() {
		t.Errorf("make up has not tried to pull the image:\n%s", out)
	}
}

func TestCompose(t *testing.T) {
	t.Parallel()
	c := compose(t)
	peers := []string{"lookupd-a", "lookupd-b", "lookupd-c"}
	t.Run("an absent image is pulled and not built", c.absentImage)
	c.run("up", "-d")
	c.waitHealthy(peers...)

	t.Run("one cluster", func(t *testing.T) {
		eventually(t, func(ctx context.Context) error {
			body, err := get(ctx, c.peers[0], "/v1/status")
			if err != nil {
				return err
			}
			var s clusterStatus
			if err := json.Unmarshal([]byte(body), &s); err != nil {
				return err
			}
			if s.State != "healthy" || len(s.Peers) != len(peers) {
				return fmt.Errorf("status %s", body)
			}
			return nil
		})
		for _, address := range c.peers {
			if body, err := get(within(t, patience), address, "/metrics"); err != nil || !strings.Contains(body, "\nlookupd_insecure 0\n") {
				t.Errorf("%s runs without certificates or gossip key: %v", address, err)
			}
		}
		mustPost(t, "http://"+c.peers[0]+"/channel/create?topic=orders&channel=billing")
		if body, err := get(within(t, patience), c.peers[2], "/channels?topic=orders"); err != nil || !strings.Contains(body, "billing") {
			t.Errorf("c knows %s %v, want the channel made at a", body, err)
		}
	})
	t.Run("image", func(t *testing.T) {
		id := c.container(peers[0])
		if user := strings.TrimSpace(c.exec("docker", "inspect", "--format", "{{.Config.User}} {{.HostConfig.ReadonlyRootfs}}", id)); user != "65532:65532 true" {
			t.Errorf("user and read-only root: %s", user)
		}
		for _, program := range []string{"/lookupd", "/nsqlookupd", "/usr/local/bin/nsqlookupd", "lookupd"} {
			if out := c.exec("docker", "exec", id, program, "-version"); !strings.Contains(out, "lookupd v") {
				t.Errorf("%s -version: %q", program, out)
			}
		}
		eventually(t, func(context.Context) error {
			if out, err := c.output("docker", "exec", id, "lookupctl", "status"); err != nil || !strings.HasPrefix(out, "Healthy.") {
				return fmt.Errorf("lookupctl status: %q %w", out, err)
			}
			return nil
		})
	})
	t.Run("nsqd and nsqadmin", func(t *testing.T) {
		c.run("--profile", "nsq", "up", "-d")
		c.waitHealthy("nsqd-1", "nsqd-2", "nsqadmin")
		eventually(t, func(ctx context.Context) error {
			_, _, err := try(ctx, http.MethodPost, "http://"+c.nsqd+"/pub?topic=shipped", "", "x")
			return err
		})
		eventually(t, func(ctx context.Context) error {
			body, err := get(ctx, c.peers[1], "/lookup?topic=shipped")
			if err == nil && !strings.Contains(body, `"nsqd-1"`) {
				err = fmt.Errorf("lookup %s", body)
			}
			return err
		})
		eventually(t, func(ctx context.Context) error {
			answer, err := askAdmin(ctx, http.MethodGet, "http://"+c.admin+"/api/nodes", nil)
			if err == nil && len(answer.Nodes) != 2 {
				err = fmt.Errorf("%d nodes, want 2", len(answer.Nodes))
			}
			return err
		})
	})
	t.Run("networks", c.networks)
	t.Run("killed", func(t *testing.T) {
		victim := c.container(peers[0])
		c.exec("docker", "kill", victim) // by hand, so Docker does not restart it
		c.others(t, "degraded")
		c.exec("docker", "start", victim)
		c.waitHealthy(peers...)
		c.others(t, "healthy")
	})
	t.Run("cut off", func(t *testing.T) {
		victim := c.container(peers[0])
		network := c.network(victim)
		c.exec("docker", "network", "disconnect", network, victim)
		c.others(t, "degraded")
		if out, err := c.output("docker", "exec", victim, "lookupctl", "lookup", "shipped"); err == nil {
			t.Errorf("a peer that is cut off answers: %s", out)
		}
		c.exec("docker", "network", "connect", "--alias", peers[0], network, victim)
		c.others(t, "healthy")
		eventually(t, func(context.Context) error { // until it has heard from the leader
			out, err := c.output("docker", "exec", victim, "lookupctl", "lookup", "shipped")
			if err == nil && !strings.Contains(out, "nsqd-1") {
				t.Errorf("after its return it answers %s", out)
			}
			return err
		})
	})
	t.Run("only the job secrets has the CA's key", func(t *testing.T) {
		peer := c.container(peers[0])
		// If the key were readable, the error would be about writing the new certificate.
		out, err := c.output("docker", "exec", peer, "lookupctl", "secrets", "renew", "/run/secrets/lookupd")
		if err == nil || !strings.Contains(out, "ca-key.pem") {
			t.Errorf("a renewal in a peer's container printed: %s", out)
		}
		c.run("run", "--rm", "-T", "secrets", "lookupctl", "secrets", "renew", "/data/lookupd")

		// An operator may keep the key elsewhere. The next step then shows that new containers start without it.
		volume := c.exec("docker", "volume", "inspect", "--format", "{{.Mountpoint}}", c.project+"_secrets")
		if err := os.Remove(strings.TrimSpace(volume) + "/lookupd/ca-key.pem"); err != nil {
			testutil.SkipMissing(t, fmt.Sprintf("access to Docker's volumes (%v)", err))
		}
	})
	t.Run("new containers and addresses, old state", func(t *testing.T) {
		first := c.container(peers[0])
		before := c.addresses(peers...)
		subnet := strings.TrimSpace(c.exec("docker", "network", "inspect", "--format", "{{(index .IPAM.Config 0).Subnet}}", c.network(first)))
		c.run("--profile", "nsq", "down") // removes the containers and the network
		// Else Docker may give out the same addresses again.
		taken := c.project + "-taken"
		c.exec("docker", "network", "create", "--subnet", subnet, taken)
		t.Cleanup(func() { c.exec("docker", "network", "rm", taken) })
		c.run("up", "-d")
		c.waitHealthy(peers...)
		for _, address := range c.peers {
			if body, err := get(within(t, patience), address, "/topics"); err != nil || !strings.Contains(body, `["orders","shipped"]`) {
				t.Errorf("topics %s %v, want those of before", body, err)
			}
		}
		for i, address := range c.addresses(peers...) {
			if slices.Contains(before, address) {
				t.Errorf("%s has %s, which is no new address", peers[i], address)
			}
		}
		c.others(t, "healthy")
	})
}
