package deploy_test

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"
)

// manifests are the objects of deploy/kubernetes/base, by kind and name.
type manifests struct {
	set        appsv1.StatefulSet
	services   map[string]corev1.Service
	disruption policyv1.PodDisruptionBudget
	network    networkingv1.NetworkPolicy
	monitor    serviceMonitor // only the Helm chart has it
}

// serviceMonitor is the Prometheus Operator's, with the fields that the chart uses.
type serviceMonitor struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata"`
	Spec              struct {
		NamespaceSelector struct {
			MatchNames []string `json:"matchNames"`
		} `json:"namespaceSelector"`
		Selector  metav1.LabelSelector `json:"selector"`
		Endpoints []struct {
			Port              string              `json:"port"`
			Interval          string              `json:"interval"`
			ScrapeTimeout     string              `json:"scrapeTimeout"`
			HonorLabels       bool                `json:"honorLabels"`
			Relabelings       []map[string]string `json:"relabelings"`
			MetricRelabelings []map[string]string `json:"metricRelabelings"`
		} `json:"endpoints"`
	} `json:"spec"`
}

// readManifests decodes every file of the base.
func readManifests(t *testing.T) manifests {
	t.Helper()
	files, err := filepath.Glob("kubernetes/base/*.yaml")
	if err != nil || len(files) == 0 {
		t.Fatal(files, err)
	}
	var documents []string
	for _, path := range files {
		if filepath.Base(path) != "kustomization.yaml" {
			documents = append(documents, read(t, path))
		}
	}
	return decodeManifests(t, strings.Join(documents, "\n---\n"))
}

// decodeManifests is strict: a field that Kubernetes does not know is an error, as it
// would be with kubeconform.
func decodeManifests(t *testing.T, documents string) manifests {
	t.Helper()
	m := manifests{services: map[string]corev1.Service{}}
	kinds := map[string]int{}
	for text := range strings.SplitSeq(documents, "\n---\n") {
		document := []byte(text)
		var of struct{ Kind string }
		err := yaml.Unmarshal(document, &of)
		kinds[of.Kind]++
		switch of.Kind {
		case "StatefulSet":
			err = yaml.UnmarshalStrict(document, &m.set)
		case "Service":
			var s corev1.Service
			err = yaml.UnmarshalStrict(document, &s)
			m.services[s.Name] = s
		case "PodDisruptionBudget":
			err = yaml.UnmarshalStrict(document, &m.disruption)
		case "NetworkPolicy":
			err = yaml.UnmarshalStrict(document, &m.network)
		case "ServiceMonitor":
			err = yaml.UnmarshalStrict(document, &m.monitor)
		default:
			err = errors.Join(err, errors.New("this test does not know the kind "+of.Kind))
		}
		if err != nil {
			t.Fatalf("%v:\n%s", err, text)
		}
	}
	if kinds["StatefulSet"] != 1 || kinds["Service"] != 2 || kinds["PodDisruptionBudget"] != 1 || kinds["NetworkPolicy"] != 1 {
		t.Fatalf("found %v", kinds)
	}
	return m
}

func TestKubernetes(t *testing.T) { checkManifests(t, readManifests(t)) }

// checkManifests is for the manifests and for what the Helm chart renders.
func checkManifests(t *testing.T, m manifests) {
	t.Helper()
	pod := m.set.Spec.Template.Spec
	c := pod.Containers[0]
	peers, users := m.services[m.set.Spec.ServiceName], m.services[m.set.Name]
	for what, ok := range map[string]bool{
		"all pods start at once":                        m.set.Spec.PodManagementPolicy == appsv1.ParallelPodManagement,
		"the peers' Service is headless":                peers.Spec.ClusterIP == corev1.ClusterIPNone,
		"it has peers that are not ready":               peers.Spec.PublishNotReadyAddresses,
		"the users' Service has only those that are":    users.Name != "" && users.Spec.ClusterIP == "" && !users.Spec.PublishNotReadyAddresses,
		"Services put no variables into pods":           pod.EnableServiceLinks != nil && !*pod.EnableServiceLinks,
		"no token of the API is mounted":                pod.AutomountServiceAccountToken != nil && !*pod.AutomountServiceAccountToken,
		"one pod at a time may be drained":              m.disruption.Spec.MaxUnavailable != nil && m.disruption.Spec.MaxUnavailable.IntValue() == 1,
		"pods spread over zones and hosts":              len(pod.TopologySpreadConstraints) == 2,
		"liveness is /livez":                            c.LivenessProbe.HTTPGet.Path == "/livez" && c.StartupProbe.HTTPGet.Path == "/livez",
		"readiness is /readyz":                          c.ReadinessProbe.HTTPGet.Path == "/readyz",
		"the user is the image's":                       *pod.SecurityContext.RunAsUser == 65532 && *pod.SecurityContext.FSGroup == 65532,
		"not root":                                      *pod.SecurityContext.RunAsNonRoot && !*c.SecurityContext.AllowPrivilegeEscalation,
		"the root file system is read-only":             *c.SecurityContext.ReadOnlyRootFilesystem,
		"no capabilities":                               slices.Equal(c.SecurityContext.Capabilities.Drop, []corev1.Capability{"ALL"}),
		"seccomp":                                       pod.SecurityContext.SeccompProfile.Type == corev1.SeccompProfileTypeRuntimeDefault,
		"there is time to hand over":                    *pod.TerminationGracePeriodSeconds > 5,
		"others cannot read the secrets":                *pod.Volumes[0].Secret.DefaultMode == 0o440,
		"each pod has a disk":                           m.set.Spec.VolumeClaimTemplates[0].Name == c.VolumeMounts[0].Name,
		"GOMEMLIMIT is three quarters of the limit":     env(c, "GOMEMLIMIT") == fmt.Sprintf("%dMiB", c.Resources.Limits.Memory().Value()*3/4>>20),
		"as many peers are expected as there are":       env(c, "LOOKUPD_BOOTSTRAP_EXPECT") == strconv.Itoa(int(*m.set.Spec.Replicas)),
		"peers look for each other in their Service":    slices.Contains(c.Command, "-join="+peers.Name),
		"no peer runs without certificates":             !slices.Contains(c.Command, "-insecure"),
		"the state is on the disk":                      strings.HasPrefix(env(c, "LOOKUPD_DATA_PATH"), c.VolumeMounts[0].MountPath+"/"),
		"no flag is given that Services' names hit":     !slices.ContainsFunc(daemonFlags(t), func(f string) bool { return f == "port" || strings.HasPrefix(f, "service-") }),
		"the pods are those that the Services look for": selects(peers.Spec.Selector, m.set) && selects(users.Spec.Selector, m.set) && selects(m.disruption.Spec.Selector.MatchLabels, m.set),
		"the NetworkPolicy is for the pods":             selects(m.network.Spec.PodSelector.MatchLabels, m.set),
	} {
		if !ok {
			t.Errorf("not so: %s", what)
		}
	}
	for _, p := range c.Ports {
		if who, want := admitted(m, p), map[string]string{"tcp": "all", "http": "all"}[p.Name]; who != cmp.Or(want, "peers") {
			t.Errorf("the NetworkPolicy opens port %s to %q", p.Name, who)
		}
	}
	for _, s := range m.services {
		for _, p := range s.Spec.Ports {
			if !slices.ContainsFunc(c.Ports, func(of corev1.ContainerPort) bool {
				return of.Name == p.TargetPort.StrVal && of.ContainerPort == p.Port && (of.Protocol == p.Protocol || of.Protocol == "" && p.Protocol == "")
			}) {
				t.Errorf("%s: no container has the port %s", s.Name, p.Name)
			}
		}
	}
}

// admitted says whom the NetworkPolicy lets reach a port: all, peers, or "" for nobody.
func admitted(m manifests, to corev1.ContainerPort) string {
	for _, rule := range m.network.Spec.Ingress {
		for _, p := range rule.Ports {
			protocol := corev1.ProtocolTCP
			if p.Protocol != nil {
				protocol = *p.Protocol
			}
			if p.Port.StrVal != to.Name || protocol != cmp.Or(to.Protocol, corev1.ProtocolTCP) {
				continue
			}
			if len(rule.From) == 1 && rule.From[0].NamespaceSelector == nil && selects(rule.From[0].PodSelector.MatchLabels, m.set) {
				return "peers"
			}
			return "all"
		}
	}
	return ""
}

func env(c corev1.Container, name string) string {
	for _, e := range c.Env {
		if e.Name == name {
			return e.Value
		}
	}
	return ""
}

func selects(selector map[string]string, set appsv1.StatefulSet) bool {
	for key, value := range selector {
		if set.Spec.Template.Labels[key] != value {
			return false
		}
	}
	return len(selector) > 0
}

// The daemon takes the command and the variables, and secrets init makes the files.
func TestKubernetesCommand(t *testing.T) {
	set := readManifests(t).set
	c := set.Spec.Template.Spec.Containers[0]
	if c.Command[0] != "/lookupd" {
		t.Errorf("command %q", c.Command[0])
	}
	var args []string
	for _, arg := range c.Command[1:] { // Kubernetes replaces these
		args = append(args, strings.NewReplacer("$(POD_NAME)", "lookupd-0", "$(POD_NAMESPACE)", "nsq").Replace(arg))
	}
	if out, err := run(t, "", filepath.Join(bin, "lookupd"), append(args, "-print-config")...); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
	for _, e := range c.Env {
		checkVariables(t, "statefulset.yaml", e.Name)
	}
	dir := t.TempDir()
	if out, err := run(t, dir, filepath.Join(bin, "lookupctl"), "secrets", "init", "made"); err != nil {
		t.Fatal(err, out)
	}
	for _, argument := range c.Command {
		if _, file, ok := strings.Cut(argument, "=/run/secrets/lookupd/"); ok {
			read(t, filepath.Join(dir, "made", file))
			for _, path := range []string{"../docs/kubernetes.md", "helm/lookupd/values.yaml"} {
				if !strings.Contains(read(t, path), "--from-file=DIR/"+file) {
					t.Errorf("%s does not put %s into the Secret", path, file)
				}
			}
		}
	}
}

// kustomize builds the base and each overlay.
func TestKustomize(t *testing.T) {
	built := 0
	err := filepath.WalkDir("kubernetes", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Base(path) != "kustomization.yaml" {
			return err
		}
		built++
		out := kustomize.output(t, "", "build", filepath.Dir(path))
		var set appsv1.StatefulSet
		for document := range strings.SplitSeq(out, "\n---\n") {
			if strings.Contains(document, "\nkind: StatefulSet\n") {
				if err := yaml.UnmarshalStrict([]byte(document), &set); err != nil {
					t.Fatal(err)
				}
			}
		}
		c := set.Spec.Template.Spec.Containers[0]
		if expect := env(c, "LOOKUPD_BOOTSTRAP_EXPECT"); expect != strconv.Itoa(int(*set.Spec.Replicas)) {
			t.Errorf("%s: %d replicas expect %q", path, *set.Spec.Replicas, expect)
		}
		if strings.Contains(path, "example") {
			if *set.Spec.Replicas != 5 || c.Image != "registry.example.com/lookupd:0.1.0" {
				t.Errorf("the overlay changes nothing:\n%s", out)
			}
			checkNamespace(t, set.Namespace)
		}
		return nil
	})
	if err != nil || built != 2 {
		t.Error(built, err)
	}
}

// checkNamespace wants the commands of kubernetes.md to work where the overlay puts the peers.
func checkNamespace(t *testing.T, namespace string) {
	t.Helper()
	commands := 0
	for _, line := range code(read(t, "../docs/kubernetes.md")) {
		command, found := strings.CutPrefix(line, "kubectl ")
		if !found {
			continue
		}
		commands++
		if !strings.HasPrefix(command, "-n "+namespace+" ") && command != "create namespace "+namespace && !strings.HasPrefix(command, "apply -k ") {
			t.Errorf("kubernetes.md: %q does not name the namespace %s", line, namespace)
		}
	}
	if commands < 4 {
		t.Errorf("kubernetes.md has %d commands", commands)
	}
}
