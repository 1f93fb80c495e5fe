package deploy_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/testutil"
)

// runPostinst runs the script as on a host whose service is enabled and listens at the address. How lookupctl finds
// that address by itself depends on the paths of the package, so package/test.sh tests it.
func runPostinst(t *testing.T, address string) (string, error) {
	t.Helper()
	return runPostinstWith(t, address, true)
}

// runPostinstWith also chooses whether systemd reports the service as running.
func runPostinstWith(t *testing.T, address string, isActive bool) (string, error) {
	t.Helper()
	// The script must not change this machine.
	script := strings.NewReplacer("systemd-sysusers", "true",
		"systemctl daemon-reload", "true", "systemctl is-enabled", "true",
		"systemctl is-active", strconv.FormatBool(isActive)).Replace(read(t, "package/postinst"))
	return run(t, "", "env", "PATH="+bin+":"+os.Getenv("PATH"), "LOOKUPD_ADDR="+address,
		"sh", "-c", script, "-", "configure")
}

func TestPostinstAdvisesByTheFieldsOfTheStatus(t *testing.T) {
	t.Parallel()
	before060 := func(s *api.Status) {
		for _, p := range s.Peers {
			p.Security.LocalAccess = nil
		}
	}
	for name, test := range map[string]struct {
		change func(*api.Status)
		want   string
	}{
		"healthy":    {func(*api.Status) {}, "restart one peer at a time"},
		"standalone": {func(s *api.Status) { s.Peers, s.Tolerance = s.Peers[:1], 0 }, "restart the peer: "},
		"two voters": {func(s *api.Status) { s.Peers, s.Tolerance = s.Peers[:2], 0 }, "the cluster cannot spare"},
		"degraded": {
			func(s *api.Status) { s.State, s.Sentence = api.StateDegraded, `Healthy. "obstacle":"" can lose 1.` },
			"do not restart it yet. Healthy. ",
		},
		"0.5.4": {before060, "do not restart it yet. A peer runs a release before 0.6.0"},
		"0.3.0": {func(s *api.Status) { before060(s); s.Format = 7 }, "do not restart one peer at a time"},
		"standalone 0.3.0": {
			func(s *api.Status) { before060(s); s.Peers, s.Tolerance, s.Format = s.Peers[:1], 0, 7 },
			"restart the peer: ",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := testutil.HealthyStatus()
			s.Format, s.Sentence = 8, "Any words."
			test.change(s)
			peer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				_ = json.NewEncoder(w).Encode(s)
			}))
			defer peer.Close()
			out, err := runPostinst(t, peer.Listener.Addr().String())
			if err != nil || !strings.HasPrefix(out, "lookupd: "+test.want) {
				t.Errorf("the script prints %q (%v), want %q", out, err, test.want)
			}
		})
	}
}

// The other peers may be down, or of a release that this one cannot run beside.
func TestPostinstPromisesNothingIfNoPeerResponds(t *testing.T) {
	t.Parallel()
	out, err := runPostinst(t, testutil.FreeAddress(t))
	if err != nil || !strings.HasPrefix(out, "lookupd: cannot tell whether a restart is safe (lookupctl: ") {
		t.Errorf("the script prints %q (%v)", out, err)
	}
}

func TestPostinstDoesNotJudgeAStoppedServiceByAnotherPeer(t *testing.T) {
	t.Parallel()
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(testutil.HealthyStatus())
	}))
	defer other.Close()
	out, err := runPostinstWith(t, other.Listener.Addr().String(), false)
	if err != nil || !strings.HasPrefix(out, "lookupd: cannot tell whether a restart is safe (the service is not") {
		t.Errorf("the script prints %q (%v)", out, err)
	}
}

func TestPostinstJudgesARestartOverHTTPSWithoutTheCA(t *testing.T) {
	t.Parallel()
	dir, address := t.TempDir(), testutil.FreeAddress(t)
	secrets, token := filepath.Join(dir, "secrets"), filepath.Join(dir, "token")
	mustRun(t, filepath.Join(bin, "lookupctl"), "secrets", "init", secrets, "--http=localhost")
	must(t, os.WriteFile(token, []byte(adminToken), 0o600))
	const anyPort = "127.0.0.1:0"
	peer := exec.CommandContext(t.Context(), filepath.Join(bin, "lookupd"), "-data-path", filepath.Join(dir, "data"),
		"-cluster-name=east", "-broadcast-address=127.0.0.1", "-http-address", address, "-tcp-address", anyPort,
		"-peer-address", anyPort, "-gossip-address", anyPort, "-write-token-file", token,
		"-http-tls-cert", secrets+"/http.pem", "-http-tls-key", secrets+"/http-key.pem")
	must(t, peer.Start())
	t.Cleanup(func() { _ = peer.Wait() })

	expect := func(want string) {
		t.Helper()
		testutil.Eventually(t, func() error {
			out, err := runPostinst(t, address)
			if err == nil && !strings.HasPrefix(out, "lookupd: "+want) {
				return fmt.Errorf("the script prints %q, want %q", out, want)
			}
			return err
		})
	}
	expect("restart the peer: ")
	must(t, os.WriteFile(token, []byte("too-short"), 0o600))
	expect("do not restart it yet. A certificate, key or token file is unusable")
}
