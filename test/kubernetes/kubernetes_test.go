package kubernetes_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/test/kubernetes/sandbox"
)

// maxStartTime is the time in which a new pod must become ready, although DNS still has its old address.
const maxStartTime = 10 * time.Second

// Each step begins and ends with three healthy peers, so -run can select any of them.
func TestOperations(t *testing.T) {
	o := newOperator(t)
	o.logPeersOnFailure(t)
	o.follow(t, "Install", 1)
	o.awaitHealthy(t, 3)
	o.follow(t, "Install", 3)

	// Any change of the pod template causes a rolling restart. This one follows the installation at once, and the
	// traffic starts while the first pod is terminating.
	o.run(t, helmUpgrade+"--reuse-values --set podAnnotations.rollout=second")
	t.Logf("the upgrade began %v after lookupd-0 was ready", time.Since(peers(t)["lookupd-0"].readyAt()))
	tr := startTraffic(t, o)
	o.awaitHealthy(t, 3)
	tr.verify(t, rolloutRoutes...)

	for _, step := range []struct {
		name     string
		run      func(*testing.T, operator, *traffic)
		flawless []route
	}{
		{"Backups", backups, allRoutes},
		{"ForwardedPort", forwardedPort, allRoutes},
		{"DeleteLeader", deleteLeader, allRoutes},
		{"DrainNodes", drainNodes, rolloutRoutes},
		{"FailedUpgrade", failedUpgrade, allRoutes},
		{"Scale", scale, []route{peerNames}},
		{"ReplaceDisk", replaceDisk, allRoutes},
		{"NoQuorumStale", noQuorumStale, nil},
		{"NoQuorumError", noQuorumError, nil},
		{"DeleteAllPods", deleteAllPods, nil},
		// For two minutes after this step, conntrack still sends some new connections to the lost pod. No step that
		// expects a flawless Service may follow it.
		{"LoseNode", loseNode, []route{peerNames}},
		{"Recover", recoverFromTwoLostVolumes, nil},
	} {
		if !t.Run(step.name, func(t *testing.T) {
			step.run(t, o, tr)
			o.awaitHealthy(t, 3)
			tr.verify(t, step.flawless...)
		}) {
			return
		}
	}
}

// restart deletes pods, and fails the test unless their replacements become ready within maxStartTime of the
// creation of the last one.
func restart(t *testing.T, o operator, names ...string) {
	t.Helper()
	before := peers(t)
	o.deletePods(t, names...)
	var created, ready time.Time
	eventually(t, healthyTimeout, func() error {
		now := peers(t)
		for _, name := range names {
			p := now[name]
			if p.readyAt().IsZero() || p.Metadata.UID == before[name].Metadata.UID {
				return fmt.Errorf("%s is not ready", name)
			}
			if p.Status.PodIP == before[name].Status.PodIP {
				t.Fatalf("%s has kept its address, so this test shows nothing", name)
			}
			created, ready = latest(created, p.Metadata.CreationTimestamp), latest(ready, p.readyAt())
		}
		return nil
	})
	took := ready.Sub(created)
	t.Logf("%v became ready in %v", names, took)
	if took > maxStartTime {
		t.Errorf("that is more than %v", maxStartTime)
	}
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func deleteLeader(t *testing.T, o operator, _ *traffic) { restart(t, o, o.leader(t)) }

// drainNodes drains one node after another, as fast as the disruption budget allows. The nsqds stay where they are.
func drainNodes(t *testing.T, o operator, _ *traffic) {
	const drain = "kubectl drain --pod-selector=app.kubernetes.io/name=lookupd "
	before := peers(t)
	first, second := before["lookupd-0"].Spec.NodeName, before["lookupd-1"].Spec.NodeName

	// A terminating pod is still ready, but no other one may follow it.
	o.start(t, drain+first)
	eventually(t, healthyTimeout, func() error {
		if peers(t)["lookupd-0"].Metadata.DeletionTimestamp.IsZero() {
			return errors.New("lookupd-0 has not been evicted")
		}
		return nil
	})
	o.refused(t, helmUpgrade+"--reuse-values --set podAnnotations.rollout=refused", "is being replaced")
	o.refused(t, drain+"--timeout=5s "+second, "disruption budget")

	for _, node := range []string{first, second, before["lookupd-2"].Spec.NodeName} {
		o.run(t, drain+node)
		o.run(t, "kubectl uncordon "+node)
	}
	for name, p := range peers(t) {
		if p.Metadata.UID == before[name].Metadata.UID {
			t.Errorf("%s has not been replaced", name)
		}
	}
}

// failedUpgrade shows that Helm ends a stuck rollout by itself, and that only its first pod is affected.
func failedUpgrade(t *testing.T, o operator, _ *traffic) {
	others := peers(t)
	delete(others, "lookupd-2")
	o.refused(t, helmUpgrade+"--reuse-values --set 'extraArgs={-mistyped}' --rollback-on-failure --timeout=1m",
		"has been rolled back")
	o.awaitHealthy(t, 3)
	checkNotRestarted(t, others)
}

// setRepairChannels must precede a step that replaces all pods at once. Their names then lead to the old addresses for
// a while, so the nsqds cannot fetch the channels of new topics, and the default repair covers only starting nsqds.
func setRepairChannels(t *testing.T, o operator, tr *traffic) {
	t.Helper()
	o.run(t, helmUpgrade+"--reuse-values --set repairChannels=true")
	o.awaitHealthy(t, 3)
	tr.verify(t)
}

func deleteAllPods(t *testing.T, o operator, tr *traffic) {
	setRepairChannels(t, o, tr)
	restart(t, o, "lookupd-0", "lookupd-1", "lookupd-2")
}

func scale(t *testing.T, o operator, tr *traffic) {
	three := peers(t)
	o.follow(t, "Add peers", 0)
	o.awaitHealthy(t, 5)
	five := peers(t)

	o.refused(t, helmUpgrade+"--set image.repository=registry.example.com/lookupd", "lookupctl peer remove lookupd-4")
	// DNS may still cache that the new pods do not exist, and the rollback's check would believe it.
	eventually(t, clientTimeout, func() error {
		return lookUp(lookupdClient, "lookupd-3.lookupd-peers:4161", ordersTopic)
	})
	// Helm 4.0 reports a failed hook only after its timeout.
	o.refused(t, "helm rollback -n nsq lookupd --timeout=20s", "lookupd-3.lookupd-peers.nsq.svc:4161 is running")
	// This ends the refused rollback, and shows that one that keeps all peers passes.
	o.run(t, `helm rollback -n nsq lookupd $(helm history -n nsq lookupd | awk '/deployed/ {print $1}')`)
	checkNotRestarted(t, five)
	tr.verify(t, allRoutes...)

	// A removed peer refuses lookups at once, and stays in the Service until its readiness probe has failed.
	o.follow(t, "Remove peers", 0)
	checkNotRestarted(t, three)
}

func replaceDisk(t *testing.T, o operator, _ *traffic) {
	start := time.Now()
	o.follow(t, "Replace a lost disk", 0)
	o.awaitHealthy(t, 3)
	if took := time.Since(start); took > healthyTimeout {
		t.Errorf("the new peer took %v to replace the old one", took)
	}
}

// loseNode cuts the power of the leader's node, until Kubernetes has noticed.
func loseNode(t *testing.T, o operator, _ *traffic) {
	const node = 2
	var victim string
	for name, p := range peers(t) {
		if p.Spec.NodeName == sandbox.NodeName(node) {
			victim = name
		}
	}
	if o.leader(t) != victim {
		o.run(t, "kubectl -n nsq exec lookupd-0 -- lookupctl --yes leader transfer "+victim)
	}
	if err := cluster.KillNode(node); err != nil {
		t.Fatal(err)
	}
	o.run(t, "kubectl -n nsq wait --timeout=2m --for=condition=Ready=false pod/"+victim)
	eventually(t, clientTimeout, func() error { return createChannels("without-node") })
	o.run(t, "kubectl -n nsq wait --for=jsonpath={.status.readyReplicas}=2 statefulset/lookupd")
	o.refused(t, helmUpgrade+"--reuse-values", "only 2 of 3 lookupd peers are ready")
	if err := cluster.StartNode(node); err != nil {
		t.Fatal(err)
	}
}

// withoutQuorum calls check while only lookupd-0 runs. A new nsqd must then still learn a topic's channels through
// its Service.
func withoutQuorum(t *testing.T, o operator, check func()) {
	t.Helper()
	topic := strings.ToLower(strings.TrimPrefix(t.Name(), "TestOperations/"))
	if err := errors.Join(createChannels(topic), lookUp(lookupdClient, survivor(t), topic)); err != nil {
		t.Fatal(err)
	}
	o.run(t, "kubectl cordon -l kubernetes.io/os=linux")
	o.deletePods(t, "lookupd-1", "lookupd-2")
	eventually(t, healthyTimeout, func() error {
		if err := post(lookupdClient, survivor(t)+"/topic/create?topic=refused", ""); !errors.Is(err, unavailable) {
			return fmt.Errorf("want %w, got %w", unavailable, err)
		}
		return nil
	})
	check()
	n := o.startNSQD(t, topic, "lookupd-nsqd:4160")
	if err := n.publish(topic, "first"); err != nil {
		t.Fatal(err)
	}
	eventually(t, 5*time.Second, func() error { return n.checkFirstMessage(topic) })
	o.run(t, "kubectl uncordon -l kubernetes.io/os=linux")
}

const unavailable = statusError(http.StatusServiceUnavailable)

// survivor returns the HTTP address of lookupd-0, without the help of DNS.
func survivor(t *testing.T) string {
	t.Helper()
	return peers(t)["lookupd-0"].Status.PodIP + ":4161"
}

// noQuorumError goes from the recommended setting back to the default, which the later steps keep.
func noQuorumError(t *testing.T, o operator, tr *traffic) {
	o.run(t, helmUpgrade+"--reuse-values --set onNoQuorum=")
	o.awaitHealthy(t, 3)
	tr.verify(t, rolloutRoutes...)
	withoutQuorum(t, o, func() {
		o.run(t, "kubectl -n nsq wait --for=condition=Ready=false pod/lookupd-0")
		if err := lookUp(lookupdClient, survivor(t), ordersTopic); !errors.Is(err, unavailable) {
			t.Errorf("a lookup returned %v, want %v", err, unavailable)
		}
	})
}

func noQuorumStale(t *testing.T, o operator, tr *traffic) {
	withoutQuorum(t, o, func() {
		time.Sleep(10 * time.Second) // By now, a failing readiness probe would have taken the pod out of the Service.
		if err := lookUp(lookupdClient, service, ordersTopic, tr.nsqds...); err != nil {
			t.Error(err)
		}
	})
}

func recoverFromTwoLostVolumes(t *testing.T, o operator, tr *traffic) {
	setRepairChannels(t, o, tr)
	// A change that only the lost peers have is gone by design. A linearizable read shows that lookupd-0 has all.
	tr.writing.Lock()
	defer tr.writing.Unlock()
	if err := lookUp(lookupdClient, survivor(t), ordersTopic); err != nil {
		t.Fatal(err)
	}
	o.run(t, "kubectl -n nsq delete pvc data-lookupd-1 data-lookupd-2 --wait=false")
	o.deletePods(t, "lookupd-1", "lookupd-2")
	o.run(t, `kubectl -n nsq wait --for=condition=Ready=false pod/lookupd-0
		kubectl -n nsq wait --timeout=2m --for=jsonpath={.status.phase}=Running pod/lookupd-1 pod/lookupd-2`)
	o.follow(t, "Recover from a lost majority", 0, 1, 2)
}

// The cluster keeps its data from the latest release's chart and image, through an upgrade, a rollback and HTTPS, to a
// new installation.
func TestUpgrade(t *testing.T) {
	o := newOperator(t)
	o.logPeersOnFailure(t)
	o.run(t, "helm install -n nsq lookupd "+cluster.Dir()+"/release/deploy/helm/lookupd "+
		"--set image.repository=registry.example.com/lookupd,image.tag=release")
	o.awaitHealthy(t, 3)
	tr := startTraffic(t, o)

	// The released chart has minReadySeconds, so the upgrade check refuses while its pods are new.
	o.run(t, "kubectl -n nsq wait --timeout=2m --for=jsonpath={.status.availableReplicas}=3 statefulset/lookupd")
	for _, command := range []string{helmUpgrade + "--reuse-values --set image.tag=", "helm rollback -n nsq lookupd"} {
		o.run(t, command)
		// docs/upgrade.md allows two minutes for each pod. Kubernetes can wait for twice minReadySeconds, and in the
		// rollback each pod also has the preStop hook of this chart.
		o.run(t, "kubectl -n nsq rollout status statefulset/lookupd --timeout=6m")
		o.awaitHealthy(t, 3)
		tr.verify(t, rolloutRoutes...)
	}
	tr.stop()

	o.run(t, "helm uninstall -n nsq lookupd; kubectl -n nsq wait --timeout=2m --for=delete pod "+allPeers)
	o.follow(t, "Install", 1)
	o.awaitHealthy(t, 3)
	o.follow(t, "HTTPS", 0)
	o.awaitHealthy(t, 3)
	eventually(t, clientTimeout, func() error { // DNS may still have the pod's previous address.
		_, err := o.try("lookupctl -a https://lookupd-0.lookupd-peers.nsq:4161 --ca-file DIR/ca.pem " +
			"lookup " + tr.created[0])
		return err
	})
	o.follow(t, "Backups", 0, 1)

	o.follow(t, "Uninstall", 0)
	if left := o.run(t, "kubectl -n nsq get pvc -o name"); left != "" {
		t.Errorf("these are left: %s", left)
	}
}

func TestSinglePeer(t *testing.T) {
	o := newOperator(t)
	o.logPeersOnFailure(t)
	o.run(t, "helm install -n nsq lookupd deploy/helm/lookupd --wait "+
		"--set image.repository=registry.example.com/lookupd,replicaCount=1")
	one := peers(t)
	o.run(t, helmUpgrade+"--reuse-values --set replicaCount=3")
	o.awaitHealthy(t, 3)
	checkNotRestarted(t, one)
}

func TestKustomize(t *testing.T) {
	o := newOperator(t)
	o.logPeersOnFailure(t)
	o.follow(t, "Install", 2)
	o.awaitHealthy(t, 5)
}
