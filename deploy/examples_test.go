package deploy_test

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Compose's own parser reads the example, in which every service starts. The dashboard is
// where Grafana's settings look for it.
func TestComposeExample(t *testing.T) {
	var project struct {
		Services map[string]struct {
			Image    string
			Profiles []string
			Volumes  []struct{ Source, Target string }
		}
	}
	// It reads relative paths from its working directory.
	text := compose.output(t, "../examples", "-format", "json", "docker-compose.yml")
	if err := json.Unmarshal([]byte(text), &project); err != nil {
		t.Fatal(err, text)
	}
	for _, name := range []string{"lookupd-a", "lookupd-b", "lookupd-c", "nsqd-1", "nsqd-2", "nsqadmin", "prometheus", "grafana"} {
		if s := project.Services[name]; s.Image == "" || len(s.Profiles) > 0 {
			t.Errorf("%s does not start: %+v", name, s)
		}
	}
	for _, file := range []string{"/etc/grafana/dashboards/lookupd.json", "/etc/grafana/provisioning/dashboards/lookupd.yml", "/etc/prometheus/prometheus.yml"} {
		if !slices.ContainsFunc(slices.Concat(project.Services["grafana"].Volumes, project.Services["prometheus"].Volumes), func(v struct{ Source, Target string }) bool {
			inside, found := strings.CutPrefix(file, v.Target)
			_, err := os.Stat(v.Source + inside)
			return found && err == nil
		}) {
			t.Errorf("no container has %s", file)
		}
	}
}

// A container can join the network of another only while that one runs, so Compose must restart the two in order.
func TestComposeRestartsSharedNetworksInOrder(t *testing.T) {
	var project struct {
		Services map[string]struct {
			NetworkMode string                            `json:"network_mode"`
			DependsOn   map[string]struct{ Restart bool } `json:"depends_on"`
		}
	}
	must(t, json.Unmarshal([]byte(compose.output(t, "..", "-format", "json", "docker-compose.yml")), &project))
	if len(project.Services) == 0 {
		t.Fatal("docker-compose.yml has no services")
	}
	for name, s := range project.Services {
		owner, isShared := strings.CutPrefix(s.NetworkMode, "service:")
		if isShared && !s.DependsOn[owner].Restart {
			t.Errorf("Compose restarts %s without waiting for %s", name, owner)
		}
	}
}

// composeServices returns the services of docker-compose.yml by name.
func composeServices(t *testing.T) map[string]composeService {
	t.Helper()
	var project struct{ Services map[string]composeService }
	must(t, json.Unmarshal([]byte(compose.output(t, "..", "-format", "json", "docker-compose.yml")), &project))
	return project.Services
}

type composeService struct {
	Environment map[string]string
	Volumes     []volume
}

func TestComposeGivesTheCAKeyOnlyToItsCreator(t *testing.T) {
	services := composeServices(t)
	delete(services, "secrets")
	for name, s := range services {
		for _, v := range s.Volumes {
			cover := volume{Type: "bind", Source: os.DevNull, Target: v.Target + "/lookupd/ca-key.pem", ReadOnly: true}
			if v.Source == "secrets" && !slices.Contains(s.Volumes, cover) {
				t.Errorf("%s can read %s", name, cover.Target)
			}
		}
	}
}

func TestComposeGrafanaAcceptsNoPassword(t *testing.T) {
	environment := composeServices(t)["grafana"].Environment
	for name, want := range map[string]string{
		"GF_SECURITY_DISABLE_INITIAL_ADMIN_CREATION": "true",
		"GF_AUTH_DISABLE_LOGIN_FORM":                 "true",
		"GF_AUTH_BASIC_ENABLED":                      "false",
	} {
		if got := environment[name]; got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
}

// `go get` takes the module discovery from this repository's last commit as it would from
// GitHub, and it compiles in another module.
func TestGoGetDiscovery(t *testing.T) {
	root, err := filepath.Abs("..")
	if err != nil {
		t.Fatal(err)
	}
	const module = "github.com/lookupd/lookupd/discovery"
	cmd := exec.Command("sh", "-euxc", "go mod init example.com/program; go get "+module+"@$(git -C "+root+" rev-parse HEAD); go build "+module)
	cmd.Dir = t.TempDir()
	cmd.Env = append(os.Environ(), "GOPRIVATE="+module, "GIT_CONFIG_COUNT=1",
		"GIT_CONFIG_KEY_0=url.file://"+root+".insteadOf", "GIT_CONFIG_VALUE_0=https://github.com/lookupd/lookupd")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}
