package deploy_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/test/lab"
	"github.com/lookupd/lookupd/test/overlay"
)

// The overlays, Helm values and Compose files of the latest release form a cluster with today's base, chart and
// programs.
func TestReleasedDeployments(t *testing.T) {
	t.Parallel()
	// Installing the tools needs the host's network, so the outer process renders.
	rendered := filepath.Join(t.TempDir(), "deployments.json")
	if lab.Inside() == "" {
		text, err := json.Marshal(distinctDeployments(t))
		must(t, err)
		write(t, rendered, string(text))
	}
	lab.InOwnNetwork(t, func(t *testing.T, n *lab.Network) {
		var deployments map[string]deployment
		must(t, json.Unmarshal([]byte(read(t, os.Getenv("DEPLOYMENTS"))), &deployments))
		for name, d := range deployments {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				checkOneCluster(t, d.start(t, n))
			})
		}
	}, "DEPLOYMENTS="+rendered)
}

// checkOneCluster checks that exactly these peers are the voters of one cluster, and that each serves a new topic.
func checkOneCluster(t *testing.T, peers map[string]containerExec) {
	want := slices.Sorted(maps.Keys(peers))
	clusters := map[string][]string{}
	for name, peer := range peers {
		testutil.Eventually(t, func() error {
			out, err := peer("/lookupctl", "status", "--output=json")
			var status api.Status
			if err := cmp.Or(err, json.Unmarshal([]byte(out), &status)); err != nil {
				return fmt.Errorf("%s: %w: %.500s", name, err, out)
			}
			var voters []string
			for _, p := range status.Peers {
				if p.Role == api.RoleLeader || p.Role == api.RoleVoter {
					voters = append(voters, p.Name)
				}
			}
			if !slices.Equal(voters, want) {
				return fmt.Errorf("%s has the voters %v, want %v", name, voters, want)
			}
			clusters[status.ClusterID] = append(clusters[status.ClusterID], name)
			return nil
		})
	}
	if len(clusters) != 1 {
		t.Fatalf("the peers form the clusters %v, want one", clusters)
	}
	withQuorum(t, peers[want[0]], "/lookupctl", "topic", "create", "orders")
	for name, peer := range peers {
		if out := withQuorum(t, peer, "/lookupctl", "topics", "--output=name"); out != "orders\n" {
			t.Errorf("%s has the topics %q", name, out)
		}
	}
}

// withQuorum runs a command that must succeed. It retries "no quorum", which a peer reports when the machine stalls.
func withQuorum(t *testing.T, peer containerExec, command ...string) (out string) {
	testutil.Eventually(t, func() (err error) {
		if out, err = peer(command...); err != nil && !strings.Contains(out, "cannot reach a majority") {
			t.Fatalf("%v: %v\n%s", command, err, out)
		}
		return err
	})
	return out
}

// distinctDeployments renders the files of the working tree and of the latest release.
func distinctDeployments(t *testing.T) map[string]deployment {
	distinct := map[string]deployment{}
	add := func(name string, d deployment) {
		for first, other := range distinct {
			if reflect.DeepEqual(d, other) {
				t.Logf("%s runs as %s", name, first)
				return
			}
		}
		distinct[name] = d
	}
	renderRelease(t, "today", "..", add)
	source := t.TempDir()
	if err := overlay.Checkout(t.Context(), "..", lab.LatestRelease, source); err != nil {
		testutil.SkipMissing(t, err.Error())
	}
	renderRelease(t, lab.LatestRelease, source, add)
	return distinct
}

// releasedCommits returns the recorded releases. The recordings from before the first release have no secrets.tgz.
func releasedCommits(t *testing.T) (commits []string) {
	t.Helper()
	for _, path := range glob(t, "../test/released/testdata/*/secrets.tgz") {
		commits = append(commits, filepath.Base(filepath.Dir(path)))
	}
	return commits
}

var (
	// peerCount matches the two settings with which an overlay chooses the number of peers.
	peerCount = regexp.MustCompile(`(replicas: |LOOKUPD_BOOTSTRAP_EXPECT\D+)\d+`)
	// inlineValues matches the values that a documented Helm command reads from its standard input.
	inlineValues = regexp.MustCompile(`(?s)-f - <<END\n(.*?)\nEND`)
	// installValues matches the values that the documented "helm install" sets.
	installValues = regexp.MustCompile(`helm install .*?(--set .*)`)
)

// renderRelease calls add for each deployment that the files in source describe.
func renderRelease(t *testing.T, release, source string, add func(string, deployment)) {
	dir := t.TempDir()
	must(t, os.CopyFS(dir+"/base", os.DirFS("kubernetes/base")))
	must(t, os.CopyFS(dir+"/overlays", os.DirFS(source+"/deploy/kubernetes/overlays")))
	for _, example := range glob(t, dir+"/overlays/*") {
		name := release + "/overlay-" + filepath.Base(example)
		add(name, fromManifests(t, kustomize.output(t, example, "build"), 5))
		for _, path := range glob(t, example+"/*.yaml") {
			write(t, path, peerCount.ReplaceAllString(read(t, path), "${1}1"))
		}
		add(name+"-one-peer", fromManifests(t, kustomize.output(t, example, "build"), 1))
	}

	manual := read(t, source+"/docs/kubernetes.md")
	install := installValues.FindStringSubmatch(manual)
	if install == nil {
		t.Fatalf("%s documents no helm install", release)
	}
	template := func(args ...string) string {
		return helm.output(t, "", slices.Concat([]string{
			"template", "lookupd", chart, "--namespace=" + namespace, "--kube-version=1.34.0",
			"--values", filepath.Join(source, "deploy", chart, "values.yaml"),
		}, strings.Fields(install[1]), args)...)
	}
	add(release+"/helm", fromManifests(t, template(), 3))
	add(release+"/helm-one-peer", fromManifests(t, template("--set=replicaCount=1"), 1))
	for i, values := range inlineValues.FindAllStringSubmatch(manual, -1) {
		write(t, dir+"/values.yaml", values[1])
		add(fmt.Sprint(release, "/helm-manual-", i), fromManifests(t, template("--values", dir+"/values.yaml"), 3))
	}

	add(release+"/compose", fromCompose(t, source, 3))
	add(release+"/compose-example", fromCompose(t, source+"/examples", 3))
}

// namespace is the one that the manual and the example overlays use.
const namespace = "nsq"

// fromManifests returns what Kubernetes runs for these objects while no pod is ready yet.
func fromManifests(t *testing.T, documents string, peers int) deployment {
	m := decodeManifests(t, documents)
	set := m.set.Spec
	if int(*set.Replicas) != peers || set.PodManagementPolicy != appsv1.ParallelPodManagement {
		t.Fatalf("want %d pods that start at once:\n%s", peers, documents)
	}
	var d deployment
	for i := range peers {
		d.Peers = append(d.Peers, fromPod(t, m, fmt.Sprint(m.set.Name, "-", i)))
	}
	for _, name := range slices.Sorted(maps.Keys(m.services)) {
		spec := m.services[name].Spec
		hasEndpoints := spec.PublishNotReadyAddresses && selects(spec.Selector, m.set)
		if spec.ClusterIP != corev1.ClusterIPNone {
			s := service{Names: clusterNames(name)}
			for _, port := range spec.Ports {
				for _, p := range set.Template.Spec.Containers[0].Ports {
					if hasEndpoints && p.Name == port.TargetPort.StrVal {
						port.TargetPort = intstr.FromInt32(p.ContainerPort)
						s.Ports = append(s.Ports, port)
					}
				}
			}
			d.Services = append(d.Services, s)
		} else if hasEndpoints && name == set.ServiceName {
			for i, p := range d.Peers {
				d.Peers[i].Names = append(clusterNames(p.Hostname+"."+name), clusterNames(name)...)
			}
		}
	}
	return d
}

// clusterNames returns all forms of a name that a pod's DNS search path resolves.
func clusterNames(name string) []string {
	qualified := name + "." + namespace
	return []string{qualified + ".svc.cluster.local", qualified + ".svc", qualified, name}
}

// fromPod resolves the variables and volumes of a pod's container, as the kubelet does.
func fromPod(t *testing.T, m manifests, name string) container {
	pod := m.set.Spec.Template.Spec
	spec := pod.Containers[0]
	c := container{Hostname: name, Environment: map[string]string{}}
	expand := func(text string) string {
		for key, value := range c.Environment {
			text = strings.ReplaceAll(text, "$("+key+")", value)
		}
		return text
	}
	for _, from := range spec.EnvFrom {
		if from.ConfigMapRef.Name != m.env.Name {
			t.Fatalf("the ConfigMap %s is missing", from.ConfigMapRef.Name)
		}
		maps.Copy(c.Environment, m.env.Data)
	}
	fields := map[string]string{"metadata.name": name, "metadata.namespace": namespace, "status.podIP": ownAddress}
	for _, e := range spec.Env {
		c.Environment[e.Name] = expand(e.Value)
		if e.ValueFrom != nil {
			c.Environment[e.Name] = fields[e.ValueFrom.FieldRef.FieldPath]
		}
	}
	for _, word := range slices.Concat(spec.Command, spec.Args) {
		c.Command = append(c.Command, expand(word))
	}
	for _, mount := range spec.VolumeMounts {
		v := volume{Source: mount.Name + "-" + name, Target: mount.MountPath, ReadOnly: mount.ReadOnly}
		if i := slices.IndexFunc(pod.Volumes, func(v corev1.Volume) bool { return v.Name == mount.Name }); i >= 0 {
			v.Secret = pod.Volumes[i].Secret
		}
		c.Volumes = append(c.Volumes, v)
	}
	return c
}

// fromCompose returns the peers of the Compose file in dir, and the service that creates their secrets.
func fromCompose(t *testing.T, dir string, peers int) deployment {
	var project struct {
		Services map[string]struct {
			container
			Line string `json:"command"`
		}
	}
	must(t, json.Unmarshal([]byte(compose.output(t, dir, "-format", "json", "docker-compose.yml")), &project))
	var d deployment
	for _, name := range slices.Sorted(maps.Keys(project.Services)) {
		s := project.Services[name]
		s.Names, s.Command = []string{name}, strings.Fields(s.Line)
		if name == "secrets" {
			d.Jobs = append(d.Jobs, s.container)
		} else if slices.Contains(s.Command, "/lookupd") {
			d.Peers = append(d.Peers, s.container)
		}
	}
	if len(d.Peers) != peers {
		t.Fatalf("want %d peers: %+v", peers, project)
	}
	return d
}
