package deploy_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

const chart = "helm/lookupd"

// render returns what the chart creates with these values.
func render(t *testing.T, set ...string) manifests {
	t.Helper()
	values := strings.Join(set, ",")
	return decodeManifests(t, helm.output(t, "", "template", "release", chart, "--namespace=nsq", "--set", values))
}

// Without values of your own, the chart creates the same objects as the manifests. With them,
// what the manifests promise stays true.
func TestHelmChart(t *testing.T) {
	helm.output(t, "", "lint", "--strict", chart)
	objects := func(m manifests) string {
		for name, service := range m.services {
			service.Labels = nil // kustomization.yaml adds the manifests' labels
			m.services[name] = service
		}
		text, err := json.MarshalIndent([]any{m.set.Spec, m.services, m.disruption.Spec, m.network.Spec}, "", " ")
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	image := []string{"image.repository=lookupd", "image.tag=dev", "image.pullPolicy="}
	want := objects(readManifests(t))
	if got := objects(render(t, image...)); got != want {
		t.Errorf("the chart creates\n%s\nthe manifests\n%s", got, want)
	}
	// "helm upgrade --reuse-values" takes the defaults of the chart that was installed.
	for _, name := range []string{
		"extraEnv", "extraVolumes", "extraVolumeMounts", "service", "metrics", "persistence.accessModes",
		"serviceAccountName", "podSecurityContext", "securityContext",
	} {
		image = append(image, name+"=null")
	}
	if got := objects(render(t, image...)); got != want {
		t.Errorf("with the values of the first chart, it creates\n%s\nthe manifests\n%s", got, want)
	}
}

func TestHelmValues(t *testing.T) {
	other := render(t, "fullnameOverride=my-{{ .Release.Name }}", "replicaCount=5", "resources.limits.memory=1.5Gi", "existingSecret=mine",
		"extraArgs={-log-level=debug}", "persistence.size=8Gi", "persistence.storageClass=fast", "nodeSelector.disk=ssd",
		"service.type=LoadBalancer", "service.annotations.a=b", "serviceAccountName=account", "onNoQuorum=stale",
		"repairChannels=true",
		"extraEnv[0].name=GOGC", "extraEnv[0].value=fifty", "extraVolumes[0].name=http", "extraVolumes[0].secret.secretName=http",
		"extraVolumeMounts[0].name=http", "extraVolumeMounts[0].mountPath=/http",
		"metrics.serviceMonitor.enabled=true", "metrics.serviceMonitor.labels.release=prometheus",
		"metrics.serviceMonitor.relabelings[0].targetLabel=dc", "metrics.serviceMonitor.relabelings[0].replacement=x")
	checkManifests(t, other)
	version, err := run(t, "", filepath.Join(bin, "lookupd"), "-version")
	if err != nil {
		t.Fatal(err, version)
	}
	release, _, _ := strings.Cut(strings.Fields(version)[1], "+") // v0.1.0+c8ce488
	set := other.set.Spec
	pod := set.Template.Spec
	claim := set.VolumeClaimTemplates[0].Spec
	monitor := other.monitor.Spec
	var monitored []string
	for name, service := range other.services {
		if maps.Equal(monitor.Selector.MatchLabels, service.Labels) {
			monitored = append(monitored, name)
		}
	}
	for what, ok := range map[string]bool{
		"name":           other.set.Name == "my-release" && set.ServiceName == "my-release-peers",
		"replicas":       *set.Replicas == 5,
		"image":          pod.Containers[0].Image == "ghcr.io/lookupd/lookupd:"+strings.TrimPrefix(release, "v"),
		"memory":         env(pod.Containers[0], "GOMEMLIMIT") == "1152MiB",
		"Secret":         pod.Volumes[0].Secret.SecretName == "mine",
		"extraArgs":      slices.Contains(pod.Containers[0].Command, "-log-level=debug"),
		"onNoQuorum":     slices.Contains(pod.Containers[0].Command, "-on-no-quorum=stale"),
		"repairChannels": slices.Contains(pod.Containers[0].Command, "-repair-channels"),
		"extraEnv":       env(pod.Containers[0], "GOGC") == "fifty",
		"extraVolumes":   pod.Volumes[1].Secret.SecretName == "http" && pod.Containers[0].VolumeMounts[2].MountPath == "/http",
		"volume":         claim.Resources.Requests.Storage().String() == "8Gi" && *claim.StorageClassName == "fast",
		"nodeSelector":   pod.NodeSelector["disk"] == "ssd",
		"service":        other.services["my-release"].Spec.Type == corev1.ServiceTypeLoadBalancer && other.services["my-release"].Annotations["a"] == "b",
		"account":        pod.ServiceAccountName == "account",
		"ServiceMonitor": other.monitor.Labels["release"] == "prometheus" && slices.Equal(monitor.NamespaceSelector.MatchNames, []string{"nsq"}),
		"each peer once": slices.Equal(monitored, []string{"my-release-peers"}) && monitor.Endpoints[0].Port == "http",
		"job":            monitor.Endpoints[0].Relabelings[0]["replacement"] == "nsq/my-release" && monitor.Endpoints[0].Relabelings[1]["targetLabel"] == "dc",
	} {
		if !ok {
			t.Errorf("the chart ignores the value for: %s", what)
		}
	}

	// As nsqio/helm-chart takes them.
	theirs := render(t, "persistence.storageClass=-", "persistence.enabled=true", "podManagementPolicy=Parallel", "resources.limits=null",
		"podSecurityContext.fsGroup=2000", "securityContext.privileged=false")
	pod = theirs.set.Spec.Template.Spec
	if class := theirs.set.Spec.VolumeClaimTemplates[0].Spec.StorageClassName; class != nil {
		t.Errorf("storage class %q", *class)
	}
	if limits := pod.Containers[0].Resources.Limits; len(limits) > 0 || env(pod.Containers[0], "GOMEMLIMIT") != "" {
		t.Errorf("limits %v", limits)
	}
	if pod.SecurityContext.RunAsUser != nil || *pod.SecurityContext.FSGroup != 2000 || pod.Containers[0].SecurityContext.Capabilities != nil {
		t.Errorf("security contexts %v, %v", pod.SecurityContext, pod.Containers[0].SecurityContext)
	}
}

// The chart names each value that it cannot use.
func TestHelmRefuses(t *testing.T) {
	args := []string{"template", chart}
	bad := map[string]string{
		"replicas=5": "'replicas' not allowed", "image.tags=x": "'tags' not allowed", "service.port=1": "'port' not allowed",
		"replicaCount=0": "/replicaCount'", "extraArgs=-log-level=debug": "/extraArgs'", "tolerations=x": "/tolerations'",
		"resources.limits.memory=512m": "/resources/limits/memory'", "persistence.size=4GB": "/persistence/size'",
		"persistence.enabled=false": "/persistence/enabled'", "podManagementPolicy=OrderedReady": "/podManagementPolicy'",
		"metrics.serviceMonitor.enabled=yes": "/metrics/serviceMonitor/enabled'", "service.type=Headless": "/service/type'",
		"onNoQuorum=guess": "/onNoQuorum'", "repairChannels=yes": "/repairChannels'",
	}
	for value := range bad {
		args = append(args, "--set", value)
	}
	out, err := run(t, "", helm.path(t), args...)
	if err == nil {
		t.Error("the chart takes all of them")
	}
	for value, complaint := range bad {
		if !strings.Contains(out, complaint) {
			t.Errorf("no complaint about %s:\n%s", value, out)
		}
	}
}

func TestHelmOpensNetworkPorts(t *testing.T) {
	m := render(t, "networkPorts.outside=4164")
	command := m.set.Spec.Template.Spec.Containers[0].Command
	service, policy := m.services["lookupd"].Spec.Ports, m.network.Spec.Ingress[0].Ports
	if !slices.Contains(command, "-network-http-address=outside=:4164") ||
		service[len(service)-1].Port != 4164 || policy[len(policy)-1].Port.IntValue() != 4164 {
		t.Errorf("command %v, Service %v, NetworkPolicy %v", command, service, policy)
	}
}

// kubeconfigWithReadyPeers starts a fake API server whose StatefulSet has five replicas, and returns its kubeconfig.
func kubeconfigWithReadyPeers(t *testing.T, ready int) string {
	t.Helper()
	responses := map[string]string{
		"/version": `{"major":"1","minor":"33","gitVersion":"v1.33.0"}`,
		"/api":     `{"versions":["v1"]}`,
		"/apis/apps/v1/namespaces/nsq/statefulsets/lookupd": fmt.Sprintf(`{"apiVersion":"apps/v1",
			"kind":"StatefulSet","spec":{"replicas":5},"status":{"readyReplicas":%d}}`, ready),
	}
	var groups []string
	for version, kind := range map[string]string{
		"v1": "Service", "apps/v1": "StatefulSet", "policy/v1": "PodDisruptionBudget",
		"networking.k8s.io/v1": "NetworkPolicy",
	} {
		path := "/api/v1"
		if group, ok := strings.CutSuffix(version, "/v1"); ok {
			path = "/apis/" + version
			groups = append(groups,
				fmt.Sprintf(`{"name":%q,"versions":[{"groupVersion":%q,"version":"v1"}]}`, group, version))
		}
		responses[path] = fmt.Sprintf(`{"groupVersion":%q,"resources":[{"name":"%ss","kind":%q,"namespaced":true}]}`,
			version, strings.ToLower(kind), kind)
	}
	responses["/apis"] = `{"groups":[` + strings.Join(groups, ",") + `]}`
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if responses[r.URL.Path] == "" {
			w.WriteHeader(http.StatusNotFound)
		}
		fmt.Fprint(w, responses[r.URL.Path])
	}))
	t.Cleanup(server.Close)
	path := filepath.Join(t.TempDir(), "kubeconfig")
	config := fmt.Appendf(nil, `{"current-context":"test","contexts":[{"name":"test","context":{"cluster":"test"}}],
		"clusters":[{"name":"test","cluster":{"server":%q}}]}`, server.URL)
	if err := os.WriteFile(path, config, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestHelmUpgradeRequiresReadyPeers(t *testing.T) {
	t.Setenv("KUBECACHEDIR", t.TempDir())
	for _, test := range []struct {
		ready   int
		values  string
		refused bool
	}{
		{5, "replicaCount=5", false},
		{4, "replicaCount=5", true},
		{4, "replicaCount=5,skipUpgradeCheck=true", false},
		{5, "replicaCount=7", false},
		{3, "replicaCount=3", false},
		{2, "replicaCount=3", true},
	} {
		out, err := run(t, "", helm.path(t), "template", chart, "--namespace=nsq", "--set", test.values,
			"--is-upgrade", "--dry-run=server", "--disable-openapi-validation",
			"--kubeconfig", kubeconfigWithReadyPeers(t, test.ready))
		if (err != nil) != test.refused || strings.Contains(out, "lookupd peers are ready") != test.refused {
			t.Errorf("%+v: %v\n%.500s", test, err, out)
		}
	}
}
