package e2e_test

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/testutil"
)

// TestTimeZone: TZ works where no files describe time zones, as in the image.
func TestTimeZone(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		testutil.SkipMissing(t, "root")
	}
	const shell = `for zones in /usr/share/zoneinfo /usr/share/lib/zoneinfo /usr/lib/locale/TZ /etc/zoneinfo; do
	[ ! -d $zones ] || mount -t tmpfs none $zones || exit 99
done
TZ=Asia/Tokyo GOROOT=/none exec "$0" -data-path=/dev/null`
	cmd := exec.CommandContext(within(t, patience), "sh", "-c", shell, binaries.lookupd)
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	out, _ := cmd.CombinedOutput()
	tokyo, err := time.LoadLocation("Asia/Tokyo")
	must(t, err)
	said, _, _ := strings.Cut(strings.TrimPrefix(string(out), "[lookupd] "), ".")
	at, err := time.ParseInLocation("2006/01/02 15:04:05", said, tokyo)
	if err != nil || time.Since(at).Abs() > time.Hour/2 {
		t.Errorf("%v, %s ago: %s", err, time.Since(at), out)
	}
}
