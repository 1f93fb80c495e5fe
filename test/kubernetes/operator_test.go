package kubernetes_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/test/kubernetes/sandbox"
)

const (
	// commandTimeout bounds a command or a rollout.
	commandTimeout = 5 * time.Minute
	// healthyTimeout is well below the five minutes after which a new peer replaces a silent one of its name.
	healthyTimeout = 90 * time.Second

	helmUpgrade = "helm upgrade -n nsq lookupd deploy/helm/lookupd "
	allPeers    = "-l app.kubernetes.io/name=lookupd"
)

// operator runs commands as a reader of docs/kubernetes.md would, in a directory that has the repository's deploy.
type operator struct{ dir string }

// newOperator creates the namespace nsq and its Secret, and deletes them after the test. The namespace enforces the
// strictest Pod Security Standard.
func newOperator(t *testing.T) operator {
	t.Helper()
	o := operator{dir: t.TempDir()}
	if err := os.Symlink(filepath.Join(checkout, "deploy"), filepath.Join(o.dir, "deploy")); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { o.run(t, "kubectl delete namespace nsq") })
	o.follow(t, "Install", 0)
	o.run(t, "kubectl label namespace nsq pod-security.kubernetes.io/enforce=restricted")
	return o
}

func (o operator) command(ctx context.Context, script string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "sh", "-ec", script)
	cmd.Dir, cmd.WaitDelay = o.dir, time.Second
	cmd.Env = append(os.Environ(), "PATH="+filepath.Join(cluster.Dir(), "tools")+":"+os.Getenv("PATH"))
	return cmd
}

// start runs a single command until the test ends.
func (o operator) start(t *testing.T, command string) {
	t.Helper()
	cmd := o.command(t.Context(), "exec "+command)
	cmd.Stderr = t.Output()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // The error only says that the process was killed.
}

// try runs a shell script and returns its output.
func (o operator) try(script string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), commandTimeout)
	defer cancel()
	out, err := o.command(ctx, script).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", script, err, out)
	}
	return string(out), err
}

func (o operator) run(t *testing.T, script string) string {
	t.Helper()
	out, err := o.try(script)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// refused runs a script that must fail with a message.
func (o operator) refused(t *testing.T, script, message string) {
	t.Helper()
	if out, err := o.try(script); err == nil || !strings.Contains(out, message) {
		t.Fatalf("%s: want a failure with %q, got error %v and:\n%s", script, message, err, out)
	}
}

var commandBlock = regexp.MustCompile("(?ms)^```sh\n(.*?)^```$")

// documented returns a command block of a section of docs/kubernetes.md, counted from 0.
func documented(t *testing.T, heading string, block int) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(checkout, "docs/kubernetes.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(text), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	found := commandBlock.FindAllStringSubmatch(section, -1)
	if block >= len(found) {
		t.Fatalf("the section %q has only %d command blocks", heading, len(found))
	}
	return found[block][1]
}

// follow runs command blocks of a section of docs/kubernetes.md.
func (o operator) follow(t *testing.T, heading string, blocks ...int) {
	t.Helper()
	for _, block := range blocks {
		o.run(t, documented(t, heading, block))
	}
}

// awaitHealthy waits until the rollout has ended, and the cluster is healthy with this many voters.
func (o operator) awaitHealthy(t *testing.T, voters int) {
	t.Helper()
	o.run(t, "kubectl -n nsq rollout status statefulset/lookupd --timeout=4m")
	eventually(t, healthyTimeout, func() error {
		out, err := o.try("kubectl -n nsq exec lookupd-0 -- lookupctl status")
		want := fmt.Sprintf("%[1]d of %[1]d peers up; can lose %d", voters, voters/2)
		if err == nil && !strings.Contains(out, want) {
			err = fmt.Errorf("want %s:\n%s", want, out)
		}
		return err
	})
}

func (o operator) leader(t *testing.T) string {
	t.Helper()
	return strings.TrimSpace(o.run(t, "kubectl -n nsq exec lookupd-0 -- lookupctl leader show"))
}

// logPeersOnFailure adds the pods and the end of their logs to the output of a test that fails.
func (o operator) logPeersOnFailure(t *testing.T) {
	t.Cleanup(func() {
		if t.Failed() {
			out, _ := o.try(`kubectl -n nsq get pods -o wide
				for pod in $(kubectl -n nsq get pods -o name ` + allPeers + `); do
					kubectl -n nsq logs --prefix $pod | grep -v 'HTTP write' | tail -n 15
				done`)
			t.Log(out)
		}
	})
}

func eventually(t *testing.T, timeout time.Duration, try func() error) {
	t.Helper()
	if err := sandbox.Poll(timeout, try); err != nil {
		t.Fatalf("after %v: %v", timeout, err)
	}
}

// pod has the fields of a Kubernetes pod that the tests read.
type pod struct {
	Metadata struct {
		Name, UID         string
		CreationTimestamp time.Time
		DeletionTimestamp time.Time
	}
	Spec   struct{ NodeName string }
	Status struct {
		PodIP      string
		Conditions []struct {
			Type, Status       string
			LastTransitionTime time.Time
		}
		ContainerStatuses []struct{ RestartCount int }
	}
}

// readyAt returns when the pod became ready, or the zero time if it is not ready.
func (p pod) readyAt() time.Time {
	for _, condition := range p.Status.Conditions {
		if condition.Type == "Ready" && condition.Status == "True" {
			return condition.LastTransitionTime
		}
	}
	return time.Time{}
}

// peers returns lookupd's pods by name.
func peers(t *testing.T) map[string]pod {
	t.Helper()
	var list struct{ Items []pod }
	err := cluster.Get("/api/v1/namespaces/nsq/pods?labelSelector=app.kubernetes.io/name=lookupd", &list)
	if err != nil {
		t.Fatal(err)
	}
	byName := map[string]pod{}
	for _, p := range list.Items {
		byName[p.Metadata.Name] = p
	}
	return byName
}

// deletePods deletes pods, and waits until the StatefulSet has created their replacements. kubectl's own wait never
// ends if a replacement appears just as it begins to watch that name.
func (o operator) deletePods(t *testing.T, names ...string) {
	t.Helper()
	before := peers(t)
	o.run(t, "kubectl -n nsq delete pod --wait=false "+strings.Join(names, " "))
	eventually(t, healthyTimeout, func() error {
		now := peers(t)
		for _, name := range names {
			if p, exists := now[name]; !exists || p.Metadata.UID == before[name].Metadata.UID {
				return fmt.Errorf("%s has not been replaced", name)
			}
		}
		return nil
	})
}

// checkNotRestarted fails the test if one of these pods was replaced, or its process has ended.
func checkNotRestarted(t *testing.T, before map[string]pod) {
	t.Helper()
	now := peers(t)
	for name, old := range before {
		if p := now[name]; p.Metadata.UID != old.Metadata.UID ||
			p.Status.ContainerStatuses[0].RestartCount != old.Status.ContainerStatuses[0].RestartCount {
			t.Errorf("%s has restarted", name)
		}
	}
}
