package deploy_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/testutil"
)

func TestPostinstJudgesARestartWithTheSettingsOfTheService(t *testing.T) {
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

	// The script must not change this machine.
	script := strings.NewReplacer("/etc/default/lookupd", "default", "systemd-sysusers", "true",
		"systemctl daemon-reload", "true", "systemctl is-", "true ").Replace(read(t, "package/postinst"))
	expect := func(settings, want string) {
		t.Helper()
		write(t, dir+"/default", settings)
		testutil.Eventually(t, func() error {
			out, err := run(t, dir, "env", "PATH="+bin+":"+os.Getenv("PATH"), "sh", "-c", script, "-", "configure")
			if err == nil && !strings.HasPrefix(out, "lookupd: "+want) {
				return fmt.Errorf("the script prints %q, want %q", out, want)
			}
			return err
		})
	}
	settings := "LOOKUPD_JOIN=a b; exit 1\n#LOOKUPD_ADDR=127.0.0.1:1\nLOOKUPD_ADDR='https://" + address + "'\n"
	expect(settings, "cannot tell whether a restart is safe")
	settings += "LOOKUPD_CA_FILE=old.pem\n LOOKUPD_CA_FILE = \"" + secrets + "/ca.pem\" \n"
	expect(settings, "restart the peer: ")
	must(t, os.WriteFile(token, []byte("too-short"), 0o600))
	expect(settings, "do not restart it yet. A certificate, key or token file is unusable")
}
