package deploy_test

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/test/lab"
)

// A deployment is what Kubernetes or Compose would run.
type deployment struct {
	Jobs     []container // Jobs must succeed before the peers start.
	Peers    []container
	Services []service
}

// A container decodes from a service of a Compose file.
type container struct {
	Hostname    string
	Names       []string // Names resolve to this container in all containers.
	Command     []string
	Environment map[string]string
	Volumes     []volume
}

type volume struct {
	Type           string // A volume of the type "bind" is a file of the host.
	Source, Target string
	ReadOnly       bool `json:"read_only"`
	Secret         *corev1.SecretVolumeSource
}

// A service has an address of its own, and forwards each connection to a random peer.
type service struct {
	Names []string
	Ports []corev1.ServicePort
}

// A containerExec runs a command in a container and returns its output.
type containerExec func(command ...string) (string, error)

const (
	// ownAddress stands for a container's IP address in its command and environment.
	ownAddress = "<own address>"
	imageUser  = 65532
)

// secretFiles are the keys of the Secrets that docs/kubernetes.md creates.
var secretFiles = map[string][]string{
	"lookupd":      {"ca.pem", "peer.pem", "peer-key.pem", "gossip.key"},
	"lookupd-http": {"ca.pem", "http.pem", "http-key.pem"},
}

// start runs the deployment until the test ends, and returns its peers by host name.
func (d deployment) start(t *testing.T, n *lab.Network) map[string]containerExec {
	group, dir := lab.NewGroup(t)
	mustRun(t, bin+"/lookupctl", "secrets", "init", dir+"/secrets", "--http=lookupd,*.lookupd-peers.nsq.svc")
	var hosts []*lab.Host
	names := "127.0.0.1 localhost\n"
	for i, c := range d.Peers {
		hosts = append(hosts, addHost(t, n))
		names += fmt.Sprintln(hosts[i].Peer, strings.Join(c.Names, " "))
	}
	for _, s := range d.Services {
		host := addHost(t, n)
		s.forward(t, host, hosts)
		names += fmt.Sprintln(host.Peer, strings.Join(s.Names, " "))
	}
	for _, c := range d.Jobs {
		mustRun(t, append(c.create(t, addHost(t, n), dir, ""), c.Command...)...)
	}
	peers := map[string]containerExec{}
	for i, c := range d.Peers {
		wrap := c.create(t, hosts[i], dir, names)
		spec := supervisor.Spec{Name: c.Hostname, Wrap: wrap, Path: c.Command[0], Log: dir + "/" + c.Hostname + ".log"}
		for _, arg := range c.Command[1:] {
			spec.Args = append(spec.Args, strings.ReplaceAll(arg, ownAddress, hosts[i].Peer))
		}
		must(t, group.NewProcess(spec).Start())
		peers[c.Hostname] = func(command ...string) (string, error) {
			return run(t, "", wrap[0], slices.Concat(wrap[1:], command)...)
		}
	}
	return peers
}

var hostCount atomic.Int32

// addHost adds a host with a single address, as a container has.
func addHost(t *testing.T, n *lab.Network) *lab.Host {
	host, err := n.AddHost(fmt.Sprint("h", hostCount.Add(1)))
	must(t, err)
	mustRun(t, append(host.Wrap(), "ip", "link", "delete", string(lab.Clients))...)
	return host
}

// forward makes the host translate addresses as kube-proxy does with --masquerade-all.
func (s service) forward(t *testing.T, host *lab.Host, peers []*lab.Host) {
	script := "echo 1 >/proc/sys/net/ipv4/ip_forward; iptables -w -t nat -A POSTROUTING -j MASQUERADE"
	for _, p := range s.Ports {
		for i, peer := range peers {
			script += fmt.Sprintf("; iptables -w -t nat -A PREROUTING -p %s --dport %d"+
				" -m statistic --mode random --probability %f -j DNAT --to %s:%d",
				cmp.Or(p.Protocol, corev1.ProtocolTCP), p.Port, 1/float64(len(peers)-i), peer.Peer, p.TargetPort.IntVal)
		}
	}
	mustRun(t, append(host.Wrap(), "sh", "-ec", script)...)
}

// create prepares the container's root directory, with names as its /etc/hosts, and its volumes in dir. It returns the
// command that runs another one in the container.
func (c container) create(t *testing.T, host *lab.Host, dir, names string) []string {
	root := filepath.Join(dir, host.Name)
	write(t, root+"/etc/hosts", names+fmt.Sprintln(host.Peer, c.Hostname))
	must(t, os.Link(bin+"/lookupd", root+"/lookupd"))
	must(t, os.Link(bin+"/lookupctl", root+"/lookupctl"))
	script := "hostname " + cmp.Or(c.Hostname, host.Name)
	for _, v := range c.Volumes {
		must(t, os.MkdirAll(root+v.Target, 0o755))
		script += fmt.Sprintf("; mount --bind %q %q", v.create(t, dir), root+v.Target)
		if v.ReadOnly {
			script += " --read-only"
		}
	}
	wrap := append(host.Wrap(), "unshare", "--mount", "--uts", "sh", "-ec", script+`; exec env -i "$@"`, "sh")
	for _, line := range regexp.MustCompile(`(?m)^ENV .*`).FindAllString(read(t, "../Dockerfile"), -1) {
		wrap = append(wrap, strings.Fields(line)[1:]...)
	}
	for name, value := range c.Environment {
		wrap = append(wrap, name+"="+strings.ReplaceAll(value, ownAddress, host.Peer))
	}
	user := fmt.Sprint(imageUser)
	return append(wrap, tool(t, "unshare"), "--root", root, "--setuid", user, "--setgid", user)
}

// create returns the volume's directory, which containers with the same Source share.
func (v volume) create(t *testing.T, dir string) string {
	if v.Type == "bind" {
		return v.Source
	}
	source := filepath.Join(dir, "volumes", v.Source)
	must(t, os.MkdirAll(source, 0o700))
	must(t, os.Chown(source, imageUser, imageUser))
	if v.Secret != nil {
		mode := *cmp.Or(v.Secret.DefaultMode, new(corev1.SecretVolumeSourceDefaultMode))
		for _, name := range secretFiles[v.Secret.SecretName] {
			mustRun(t, "install", "-g", fmt.Sprint(imageUser), fmt.Sprintf("-m%o", mode), dir+"/secrets/"+name, source)
		}
	}
	return source
}

// make up and make down use whichever Compose is installed, and the plugin if both are.
func TestMakeFindsCompose(t *testing.T) {
	const works, fails = "#!/bin/sh\necho \"${0##*/} $*\"\n", "#!/bin/sh\necho unknown command >&2\nexit 1\n"
	for _, c := range []struct {
		name     string
		programs map[string]string
		want     string
	}{
		{"plugin", map[string]string{"docker": works}, "docker compose"},
		{"program", map[string]string{"docker": fails, "docker-compose": works}, "docker-compose"},
		{"both", map[string]string{"docker": works, "docker-compose": works}, "docker compose"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			for name, script := range c.programs {
				must(t, os.WriteFile(filepath.Join(dir, name), []byte(script), 0o755))
			}
			out, err := run(t, "..", "env", "-i", "PATH="+dir, tool(t, "make"), "-s", "--old-file=image", "up", "down")
			want := c.want + " up -d --no-build\n" + c.want + " --profile nsq --profile monitoring down\n"
			if err != nil || out != want {
				t.Errorf("got %q (%v), want %q", out, err, want)
			}
		})
	}
}
