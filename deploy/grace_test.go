package deploy_test

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"
)

// The paths in this file begin at the root of the checkout.
const (
	chartStatefulSet = "deploy/helm/lookupd/templates/statefulset.yaml"
	baseStatefulSet  = "deploy/kubernetes/base/statefulset.yaml"
	podGracePeriod   = "terminationGracePeriodSeconds"
)

// TestGracePeriodsOutlastTheStopTimeout checks that nothing that starts a peer kills it during a clean shutdown.
func TestGracePeriodsOutlastTheStopTimeout(t *testing.T) {
	for _, d := range []struct {
		file, key string
		settings  []string // settings has the files and directories in which the deployment configures lookupd.
	}{
		{"docker-compose.yml", "stop_grace_period", []string{"docker-compose.yml", "examples/docker-compose.yml"}},
		{"deploy/systemd/lookupd.service", "TimeoutStopSec", []string{"deploy/systemd"}},
		{chartStatefulSet, podGracePeriod, []string{"deploy/helm"}},
		{baseStatefulSet, podGracePeriod, []string{"deploy/kubernetes"}},
		{"cmd/lookupctl/internal/dev/cluster.go", "stopTimeout", nil},
		{"internal/supervisor/group.go", "stopTimeout", nil},
		{"test/proof/fault/kill.go", "stopTimeout", nil},
		{"test/bench/workload/huge.go", "stopTimeout", nil},
	} {
		grace, delay := gracePeriod(t, d.file, d.key), signalDelay(t, d.file)
		timeout := longestStopTimeout(t, d.settings)
		if grace <= delay+timeout {
			t.Errorf("%s: %s is %v, and must be longer than %v (-stop-timeout %v, preStop delay %v)",
				d.file, d.key, grace, delay+timeout, timeout, delay)
		}
	}
	// TestHelmChart compares the whole base with the chart, but it needs Helm.
	inChart, inBase := gracePeriod(t, chartStatefulSet, podGracePeriod), gracePeriod(t, baseStatefulSet, podGracePeriod)
	if inChart != inBase {
		t.Errorf("%s is %v in %s, and %v in %s", podGracePeriod, inChart, chartStatefulSet, inBase, baseStatefulSet)
	}
}

// gracePeriod returns the duration that a YAML file or a unit assigns to a key, or a Go file to a constant.
func gracePeriod(t *testing.T, file, key string) time.Duration {
	t.Helper()
	assignment := regexp.MustCompile(`(?m)^\s*(?:const )?` + key + ` *[:=] *(\S+)(?: \* time\.Second)? *(?:#|//|$)`)
	matches := assignment.FindAllStringSubmatch(read(t, "../"+file), -1)
	if len(matches) != 1 {
		t.Fatalf("%s sets %s to a number of seconds %d times, want once", file, key, len(matches))
	}
	return parseSeconds(t, matches[0][1])
}

// signalDelay returns how much of a pod's grace period its preStop hook takes. It is zero for a file without one.
func signalDelay(t *testing.T, file string) time.Duration {
	t.Helper()
	_, hook, found := strings.Cut(read(t, "../"+file), "preStop:")
	if !found {
		return 0
	}
	match := regexp.MustCompile(`^[\s{]*sleep:[\s{]*seconds: (\d+)`).FindStringSubmatch(hook)
	if match == nil {
		t.Fatalf("%s: this test does not know how long the preStop hook takes", file)
	}
	return parseSeconds(t, match[1])
}

// parseSeconds parses a duration. A number without a unit is in seconds.
func parseSeconds(t *testing.T, value string) time.Duration {
	t.Helper()
	if seconds, err := strconv.Atoi(value); err == nil {
		return time.Duration(seconds) * time.Second
	}
	duration, err := time.ParseDuration(value)
	must(t, err)
	return duration
}

var (
	// stopTimeoutSetting matches -stop-timeout as a flag, a variable or a key, and the first number that follows it.
	// Kubernetes has the value of a variable on the next line.
	stopTimeoutSetting = regexp.MustCompile(`(?i)stop[-_]timeout[^\d\n]*(?:\n *value:[^\d\n]*)?(\d[\w.]*)`)
	comment            = regexp.MustCompile(`#.*`)
)

// longestStopTimeout returns the longest of the default of -stop-timeout and the values that some files give it.
func longestStopTimeout(t *testing.T, paths []string) time.Duration {
	t.Helper()
	longest := effectiveStopTimeout(t)
	for _, path := range paths {
		for _, file := range checkoutFiles(t, path) {
			text := comment.ReplaceAllString(read(t, "../"+file), "")
			for _, match := range stopTimeoutSetting.FindAllStringSubmatch(text, -1) {
				longest = max(longest, effectiveStopTimeout(t, "-stop-timeout="+match[1]))
			}
		}
	}
	return longest
}

// effectiveStopTimeout asks lookupd for the -stop-timeout that it has with some flags and no variables.
func effectiveStopTimeout(t *testing.T, flags ...string) time.Duration {
	t.Helper()
	cmd := exec.Command(filepath.Join(bin, "lookupd"), append(flags, "-print-config")...)
	cmd.Env = []string{}
	out, err := cmd.CombinedOutput()
	match := stopTimeoutSetting.FindSubmatch(out)
	if err != nil || match == nil {
		t.Fatalf("lookupd %v -print-config has no stop_timeout: %v\n%s", flags, err, out)
	}
	return parseSeconds(t, string(match[1]))
}
