package deploy_test

import (
	"cmp"
	"errors"
	"path/filepath"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/lookupd/lookupd/internal/health"
)

// manifests are the objects of deploy/kubernetes/base, by kind and name.
type manifests struct {
	set        appsv1.StatefulSet
	services   map[string]corev1.Service
	env        corev1.ConfigMap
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
	var documents []string
	for _, path := range glob(t, "kubernetes/base/*.yaml") {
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
	for text := range strings.SplitSeq(documents, "\n---\n") {
		document := []byte(text)
		var of struct{ Kind string }
		err := yaml.Unmarshal(document, &of)
		switch of.Kind {
		case "StatefulSet":
			err = yaml.UnmarshalStrict(document, &m.set)
		case "Service":
			var s corev1.Service
			err = yaml.UnmarshalStrict(document, &s)
			m.services[s.Name] = s
		case "ConfigMap":
			err = yaml.UnmarshalStrict(document, &m.env)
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
	return m
}

// Readiness says nothing about nsqds, so only the pause between two pods keeps them connected to a peer. The preStop
// hook is the one pause that the rollouts of all versions and node drains respect.
func TestRolloutLetsTheNSQDsReconnect(t *testing.T) {
	if pause := signalDelay(t, baseStatefulSet); pause < health.ReconnectTime {
		t.Errorf("the preStop hook takes %v, want at least %v", pause, health.ReconnectTime)
	}
}

// Kubernetes 1.37 begins a rollout by deleting every pod that has been ready for less than minReadySeconds.
func TestReadyPodsAreAvailableAtOnce(t *testing.T) {
	if seconds := readManifests(t).set.Spec.MinReadySeconds; seconds != 0 {
		t.Errorf("minReadySeconds is %d, want 0", seconds)
	}
}

// The cluster of test/kubernetes does not enforce NetworkPolicies.
func TestNetworkPolicy(t *testing.T) {
	m := readManifests(t)
	if !selects(m.network.Spec.PodSelector.MatchLabels, m.set) {
		t.Error("the NetworkPolicy does not apply to the pods")
	}
	for _, p := range m.set.Spec.Template.Spec.Containers[0].Ports {
		want := cmp.Or(map[string]string{"tcp": "all", "http": "all"}[p.Name], "peers")
		if who := admitted(m, p); who != want {
			t.Errorf("the NetworkPolicy opens port %s to %q, want %q", p.Name, who, want)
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
