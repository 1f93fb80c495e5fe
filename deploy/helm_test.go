package deploy_test

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"github.com/lookupd/lookupd/internal/testutil"
)

const chart = "helm/lookupd"

// renderText returns what the chart creates with these values, as Helm prints it.
func renderText(t *testing.T, set ...string) string {
	t.Helper()
	return helm.output(t, "", "template", "release", chart, "--namespace=nsq", "--kube-version=1.34.0",
		"--set", strings.Join(set, ","))
}

func render(t *testing.T, set ...string) manifests {
	t.Helper()
	return decodeManifests(t, renderText(t, set...))
}

var (
	// helmDocument matches the start of a document that Helm prints, and the name of its template.
	helmDocument = regexp.MustCompile(`(?m)^---\n# Source: lookupd/templates/(.*)\n`)
	// notInBase matches what the base leaves out, with the comment above it.
	notInBase = regexp.MustCompile(`(?m)^( *#.*\n)*(` + strings.Join([]string{
		` *(\w+: (null)?|annotations: \{\}|imagePullSecrets: \[\])`, // These values are not set.

		`  labels: .*`,               // kustomization.yaml adds the labels.
		`  JOIN: .*`,                 // Overlays patch the flag, so the base has the value there.
		`  LOOKUPD_CLUSTER_NAME: .*`, // Only an overlay knows the namespace.
	}, "|") + `)\n`)
)

// renderBase returns the files of kubernetes/base by name: the chart with its defaults and the local image.
func renderBase(t *testing.T, set ...string) map[string]string {
	t.Helper()
	out := renderText(t, append(set, "image.repository=lookupd", "image.tag=dev", "image.pullPolicy=")...)
	out = strings.ReplaceAll(out, "$(JOIN)", decodeManifests(t, out).env.Data["JOIN"])
	files, documents := map[string]string{}, helmDocument.Split(out, -1)[1:]
	for i, match := range helmDocument.FindAllStringSubmatch(out, -1) {
		name := match[1]
		if files[name] == "" {
			files[name] = "# Generated from the Helm chart: run 'go test -run TestHelmChart -update' in deploy.\n"
		} else {
			files[name] += "---\n"
		}
		files[name] += notInBase.ReplaceAllString(strings.TrimSpace(documents[i])+"\n", "")
	}
	return files
}

// The kustomize base is what the chart creates without values of your own.
func TestHelmChart(t *testing.T) {
	helm.output(t, "", "lint", "--strict", chart)
	files := renderBase(t)
	var base struct{ Resources []string }
	must(t, yaml.Unmarshal([]byte(read(t, "kubernetes/base/kustomization.yaml")), &base))
	if want := slices.Sorted(maps.Keys(files)); !slices.Equal(slices.Sorted(slices.Values(base.Resources)), want) {
		t.Errorf("kustomization.yaml has the resources %v, want %v", base.Resources, want)
	}
	for name, text := range files {
		testutil.Golden(t, "kubernetes/base/"+name, text, *update)
	}
	// "helm upgrade --reuse-values" takes the defaults of the chart that was installed.
	first := renderBase(t, "extraEnv=null", "extraVolumes=null", "extraVolumeMounts=null", "service=null",
		"metrics=null", "persistence.accessModes=null", "serviceAccountName=null", "podSecurityContext=null",
		"securityContext=null")
	if !maps.Equal(first, files) {
		t.Errorf("with the values of the first chart, it creates\n%v\nwant\n%v", first, files)
	}
}

func TestHelmValues(t *testing.T) {
	other := render(t, "fullnameOverride=my-{{ .Release.Name }}", "replicaCount=5", "resources.limits.memory=1.5Gi", "existingSecret=mine",
		"extraArgs={-log-level=debug}", "persistence.size=8Gi", "persistence.storageClass=fast", "nodeSelector.disk=ssd",
		"service.type=LoadBalancer", "service.annotations.a=b", "serviceAccountName=account", "onNoQuorum=stale",
		"repairChannels=true", "waitForCommit=never",
		"extraEnv[0].name=GOGC", "extraEnv[0].value=fifty", "extraVolumes[0].name=http", "extraVolumes[0].secret.secretName=http",
		"extraVolumeMounts[0].name=http", "extraVolumeMounts[0].mountPath=/http",
		"metrics.serviceMonitor.enabled=true", "metrics.serviceMonitor.labels.release=prometheus",
		"metrics.serviceMonitor.relabelings[0].targetLabel=dc", "metrics.serviceMonitor.relabelings[0].replacement=x")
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
		"replicas":       *set.Replicas == 5 && other.env.Data["LOOKUPD_BOOTSTRAP_EXPECT"] == "5",
		"image":          pod.Containers[0].Image == "ghcr.io/lookupd/lookupd:"+strings.TrimPrefix(release, "v"),
		"memory":         env(pod.Containers[0], "GOMEMLIMIT") == "1152MiB",
		"Secret":         pod.Volumes[0].Secret.SecretName == "mine",
		"extraArgs":      slices.Contains(pod.Containers[0].Command, "-log-level=debug"),
		"onNoQuorum":     slices.Contains(pod.Containers[0].Command, "-on-no-quorum=stale"),
		"waitForCommit":  slices.Contains(pod.Containers[0].Command, "-wait-for-commit=never"),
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

// A change of the pod template would restart every peer.
func TestHelmScalingKeepsThePodTemplate(t *testing.T) {
	want := render(t, "replicaCount=3").set.Spec.Template
	for _, value := range []string{"replicaCount=1", "replicaCount=5", "replicaCount=7"} {
		if got := render(t, value).set.Spec.Template; !reflect.DeepEqual(got, want) {
			t.Errorf("%s changes the pod template to\n%v", value, got)
		}
	}
}

// The chart names each value that it cannot use.
func TestHelmRefuses(t *testing.T) {
	args := []string{"template", chart}
	bad := map[string]string{
		"replicas=5": "'replicas' not allowed", "image.tags=x": "'tags' not allowed", "service.port=1": "'port' not allowed",
		"replicaCount=-1": "/replicaCount'", "extraArgs=-log-level=debug": "/extraArgs'",
		"tolerations=x":                "/tolerations'",
		"resources.limits.memory=512m": "/resources/limits/memory'", "persistence.size=4GB": "/persistence/size'",
		"persistence.enabled=false": "/persistence/enabled'", "podManagementPolicy=OrderedReady": "/podManagementPolicy'",
		"metrics.serviceMonitor.enabled=yes": "/metrics/serviceMonitor/enabled'", "service.type=Headless": "/service/type'",
		"onNoQuorum=guess": "/onNoQuorum'", "repairChannels=yes": "/repairChannels'",
		"waitForCommit=no": "/waitForCommit'", "repairStartingNsqds=no": "/repairStartingNsqds'",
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

// A release that is upgraded with --reuse-values lacks the value, as it does with null. An older image exits if it gets
// a flag that it does not know.
func TestHelmTurnsTheDefaultRepairOffOnlyIfAskedAndWithoutAFlag(t *testing.T) {
	for value, want := range map[string]string{"null": "", "true": "", "false": "false"} {
		container := render(t, "repairStartingNsqds="+value).set.Spec.Template.Spec.Containers[0]
		if got := env(container, "LOOKUPD_REPAIR_STARTING_NSQDS"); got != want {
			t.Errorf("with %s, the variable is %q, want %q", value, got, want)
		}
		if command := strings.Join(container.Command, " "); strings.Contains(command, "-repair") {
			t.Errorf("with %s, the command is %s", value, command)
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

func TestHelmNamesTheSecretFilesAsTheImageExpects(t *testing.T) {
	for tag, knowsDir := range map[string]bool{"": true, "latest": true, "0.10.0": true, "0.6.0": false} {
		command := render(t, "image.tag="+tag).set.Spec.Template.Spec.Containers[0].Command
		hasDir := slices.Contains(command, "-secrets-dir=/run/secrets/lookupd")
		hasFiles := slices.Contains(command, "-gossip-key-file=/run/secrets/lookupd/gossip.key")
		if hasDir != knowsDir || hasFiles == knowsDir {
			t.Errorf("with the tag %q, the command is %v", tag, command)
		}
	}
}

// installed has the settings of an installed StatefulSet that make a rollout pause between two pods.
type installed struct{ minReadySeconds, gracePeriod int }

var (
	todaysChart   = installed{gracePeriod: 50}
	releasedChart = installed{minReadySeconds: 35, gracePeriod: 15}
	// upgradedChart is today's chart after an upgrade from releasedChart.
	upgradedChart = installed{minReadySeconds: 35, gracePeriod: 50}
)

// fakeKubeconfig starts a fake API server, and returns its kubeconfig. Its StatefulSet has a pod for each letter:
//
//	r  is ready
//	y  has been ready for less than minReadySeconds
//	o  is ready, but is terminating or has an older revision
//	d  is down
//	x  has exited, because its peer was removed from the cluster
func fakeKubeconfig(t *testing.T, set installed, pods string) string {
	t.Helper()
	young, outdated := strings.Count(pods, "y"), strings.Count(pods, "o")
	ready := strings.Count(pods, "r") + young + outdated
	responses := map[string]string{
		"/version": `{"major":"1","minor":"33","gitVersion":"v1.33.0"}`,
		"/api":     `{"versions":["v1"]}`,
		"/apis/apps/v1/namespaces/nsq/statefulsets/lookupd": fmt.Sprintf(`{"apiVersion":"apps/v1","kind":"StatefulSet",
			"spec":{"replicas":%d,"minReadySeconds":%d,"template":{"spec":{"terminationGracePeriodSeconds":%d}}},
			"status":{"readyReplicas":%d,"availableReplicas":%d,"updatedReplicas":%d}}`,
			len(pods), set.minReadySeconds, set.gracePeriod, ready, ready-young, len(pods)-outdated),
	}
	statuses := map[rune]string{
		'r': `"ready":true,"state":{"running":{}},"lastState":{}`,
		'd': `"ready":false,"state":{"waiting":{}},"lastState":{"terminated":{"exitCode":1}}`,
		'x': `"ready":false,"state":{"waiting":{}},"lastState":{"terminated":{"exitCode":3}}`,
	}
	statuses['y'], statuses['o'] = statuses['r'], statuses['r']
	responses["/api/v1/namespaces/nsq/services"] = `{"apiVersion":"v1","kind":"ServiceList","items":[]}`
	for i, pod := range pods {
		responses[fmt.Sprint("/api/v1/namespaces/nsq/pods/lookupd-", i)] = `{"apiVersion":"v1","kind":"Pod",
			"status":{"containerStatuses":[{"name":"lookupd",` + statuses[pod] + `}]}}`
	}
	var groups []string
	for version, kinds := range map[string]string{
		"v1": "Service ConfigMap Pod", "apps/v1": "StatefulSet", "policy/v1": "PodDisruptionBudget",
		"networking.k8s.io/v1": "NetworkPolicy",
	} {
		path := "/api/v1"
		if group, ok := strings.CutSuffix(version, "/v1"); ok {
			path = "/apis/" + version
			groups = append(groups,
				fmt.Sprintf(`{"name":%q,"versions":[{"groupVersion":%q,"version":"v1"}]}`, group, version))
		}
		var resources []string
		for kind := range strings.FieldsSeq(kinds) {
			resources = append(resources,
				fmt.Sprintf(`{"name":"%ss","kind":%q,"namespaced":true}`, strings.ToLower(kind), kind))
		}
		responses[path] = fmt.Sprintf(`{"groupVersion":%q,"resources":[%s]}`, version, strings.Join(resources, ","))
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

func TestHelmUpgradeKeepsTheQuorum(t *testing.T) {
	t.Setenv("KUBECACHEDIR", t.TempDir())
	const notReady, members, replaced = "lookupd peers are ready", "still members of the cluster", "is being replaced"
	for _, test := range []struct{ pods, values, refusal string }{
		{"rrrrr", "replicaCount=7", ""},
		{"rrrrd", "replicaCount=5", notReady},
		{"rrrrd", "replicaCount=5,skipUpgradeCheck=true", ""},
		{"rrrxx", "replicaCount=3", ""},
		{"rrdxx", "replicaCount=3", notReady},
		{"rrrrr", "replicaCount=3", members},
		{"ddrrr", "replicaCount=3", members},
		{"rrrdx", "replicaCount=3", members},
		{"rrr", "replicaCount=0", members},
		{"orr", "replicaCount=3", replaced},
		{"orrxx", "replicaCount=3", replaced},
		{"yyy", "replicaCount=3", replaced},
	} {
		out, err := run(t, "", helm.path(t), "template", chart, "--namespace=nsq", "--set", test.values,
			"--is-upgrade", "--dry-run=server", "--disable-openapi-validation",
			"--kubeconfig", fakeKubeconfig(t, releasedChart, test.pods))
		if (err != nil) != (test.refusal != "") || !strings.Contains(out, test.refusal) {
			t.Errorf("%+v: %v\n%.500s", test, err, out)
		}
	}
}

// The pods of the released chart stop 3 s after their deletion, so only minReadySeconds lets the nsqds reconnect.
func TestHelmKeepsMinReadySecondsWhileOldPodsNeedIt(t *testing.T) {
	t.Setenv("KUBECACHEDIR", t.TempDir())
	for _, test := range []struct {
		set  installed
		pods string
		want int32
	}{
		{releasedChart, "rrr", 35},
		{upgradedChart, "ood", 35},
		{upgradedChart, "rrr", 0},
		{todaysChart, "ood", 0},
	} {
		out := helm.output(t, "", "template", chart, "--namespace=nsq", "--set", "skipUpgradeCheck=true",
			"--is-upgrade", "--dry-run=server", "--disable-openapi-validation",
			"--kubeconfig", fakeKubeconfig(t, test.set, test.pods))
		if got := decodeManifests(t, out).set.Spec.MinReadySeconds; got != test.want {
			t.Errorf("%+v: minReadySeconds is %d", test, got)
		}
	}
}

// Without a cluster, other tools would apply the hook of "helm template" as an ordinary Job.
func TestHelmChecksRollbacks(t *testing.T) {
	t.Setenv("KUBECACHEDIR", t.TempDir())
	const hook = "helm-rollback-check"
	if strings.Contains(renderText(t), hook) {
		t.Error("the chart has the hook without a cluster")
	}
	hasHook := map[string]bool{"image.tag=": true, "image.tag=latest": true, "skipUpgradeCheck=true": false}
	for values, want := range hasHook {
		out := helm.output(t, "", "template", chart, "--namespace=nsq", "--set", values,
			"--is-upgrade", "--dry-run=server", "--disable-openapi-validation",
			"--kubeconfig", fakeKubeconfig(t, todaysChart, "rrr"))
		if got := strings.Contains(out, hook); got != want {
			t.Errorf("%s: the chart has the hook: %v, want %v", values, got, want)
		}
	}
}
