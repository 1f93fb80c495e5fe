package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/cmd/lookupd/internal/logging"
	"github.com/lookupd/lookupd/internal/secrets/secretstest"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/store/datadir"
)

// The unit of systemd names the codes after which a restart cannot help, and no others:
// not 2, with which Go ends a program that has crashed.
func TestUnitKnowsTheExitCodes(t *testing.T) {
	t.Parallel()
	unit, err := os.ReadFile("../../deploy/systemd/lookupd.service")
	if err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile("../../docs/troubleshooting.md")
	if err != nil {
		t.Fatal(err)
	}
	final := []int{}
	for _, e := range exits {
		if e.code != exitFailed {
			final = append(final, e.code)
		}
		if !strings.Contains(string(page), fmt.Sprintf("\n| %d |", e.code)) {
			t.Errorf("docs/troubleshooting.md does not explain %d", e.code)
		}
	}
	slices.Sort(final)
	want := "RestartPreventExitStatus=" + strings.Trim(fmt.Sprint(slices.Compact(final)), "[]")
	if got := regexp.MustCompile(`(?m)^RestartPreventExitStatus=.*`).FindString(string(unit)); got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

// Only the operator knows which of two histories to keep, and a restart would find the same two.
func TestAdviceKeepsEitherHistory(t *testing.T) {
	t.Parallel()
	for err, code := range map[error]int{
		cluster.ErrAhead: exitRefused, cluster.ErrSuperseded: exitRefused, cluster.ErrDiverged: exitDamaged,
	} {
		got := exitFor(fmt.Errorf("%w: details", err))
		if got.code != code || !strings.Contains(got.next, "lookupctl reset") ||
			!strings.Contains(got.next, "keep this peer's data instead") {
			t.Errorf("%v: exit code %d, want %d, with the advice %q", err, got.code, code, got.next)
		}
	}
}

// TestExitCodes: what may pass without a change of the settings ends with a code after
// which init systems start lookupd again.
func TestExitCodes(t *testing.T) {
	t.Parallel()
	taken := t.TempDir() + "/data"
	dir, err := datadir.Open(taken)
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	_, secrets := secretArgs(t)
	absent := secrets[3] + ".absent"
	for name, test := range map[string]struct {
		args []string
		code int
		want string
	}{
		"wrong setting":           {[]string{"-stop-timeout=0"}, exitConfig, "-stop-timeout"},
		"C8 key file absent":      {[]string{absent}, exitFailed, "no such file"},
		"C8 key file and setting": {[]string{absent, "-stop-timeout=0"}, exitConfig, "no such file"},
		"C8 key file, checked":    {[]string{absent, "-check-config"}, exitConfig, "no such file"},
		"settings file absent":    {[]string{"-config=/absent", "-non-voter"}, exitFailed, "-config /absent"},
		"settings file absent, wrong": {
			[]string{"-config=/absent", "-non-voter", "-check-config"}, exitConfig, "-config /absent",
		},
		"C5 data in use": {[]string{"-data-path=" + taken}, exitFailed, "in use by another process"},
	} {
		t.Run(name, func(t *testing.T) {
			var stderr bytes.Buffer
			if code := run(test.args, nil, io.Discard, &stderr); code != test.code ||
				!strings.Contains(stderr.String(), test.want) {
				t.Errorf("exit code %d, want %d and %q: %s", code, test.code, test.want, stderr.String())
			}
		})
	}
}

// TestCertificateOutOfDate: a host boots with a slow clock, or nobody has renewed the
// certificate. The peer serves nsqds nevertheless, and takes the next one.
func TestCertificateOutOfDate(t *testing.T) {
	t.Parallel()
	authority := secretstest.NewAuthority(t)
	for name, dates := range map[string][2]time.Duration{
		"C9 expired": {-2 * time.Hour, -time.Hour}, "C9 not yet valid": {time.Minute, time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, valid := t.TempDir(), secretstest.Valid(dates[0], dates[1])
			peer := secretstest.Write(t, dir, authority.Issue(t, valid), secretstest.PEM(authority))
			server := secretstest.WriteServer(t, dir, authority.Issue(t, valid, secretstest.Host("localhost")))
			args := []string{
				"-peer-tls-cert=" + peer.Certificate, "-peer-tls-key=" + peer.Key,
				"-peer-tls-root-ca-file=" + peer.Authorities,
				"-http-tls-cert=" + server.Certificate, "-http-tls-key=" + server.Key,
			}
			var stderr bytes.Buffer
			if code := run(append(args, "-check-config"), nil, io.Discard, &stderr); code != exitConfig ||
				strings.Count(stderr.String(), "not valid at this time") != 2 {
				t.Errorf("-check-config: exit code %d: %s", code, stderr.String())
			}
			cfg := loopbackOptions(t, dir+"/data", args...)
			var logged syncBuffer
			d := newHostDaemon(t, cfg, logging.New(&logged, cfg))
			if err := d.start(); err != nil {
				t.Fatal(err)
			}
			defer func() {
				if err := d.stop(); err != nil {
					t.Error(err)
				}
			}()
			nsqd(t, d, "n", "n", "REGISTER t")
			says := func(what string) func() error {
				return func() error {
					if !strings.Contains(logged.String(), what) {
						return fmt.Errorf("%q is not in the log: %s", what, logged.String())
					}
					return nil
				}
			}
			testutil.Eventually(t, says("the certificate of this peer "))
			testutil.Eventually(t, says("ERROR: the HTTPS certificate "))
			next := authority.Issue(t)
			secretstest.Replace(t, peer.Key, next.Key)
			secretstest.Replace(t, peer.Certificate, next.Certificate)
			testutil.Eventually(t, says("reloaded peer certificates"))
		})
	}
}

// A unit that was written for nsqlookupd has no writable directory, and its operator has never heard of -data-path.
func TestAdviceForAnUnusableDirectoryNamesTheFlag(t *testing.T) {
	for _, err := range []error{datadir.ErrNotWritable, datadir.ErrReadOnly, datadir.ErrNotDirectory} {
		if next := exitFor(err).next; !strings.Contains(next, "-data-path") {
			t.Errorf("%v: %s", err, next)
		}
	}
}

// The peer's data are intact, and a restart would meet the same old member.
func TestAdviceForAnOldMemberNamesBothWaysAndNoReset(t *testing.T) {
	got := exitFor(fmt.Errorf("%w: b has 0.5.4", cluster.ErrOldMember))
	if got.code != exitRefused || strings.Contains(got.next, "reset") ||
		!strings.Contains(got.next, "stop all peers") || !strings.Contains(got.next, "0.6.0") {
		t.Errorf("exit code %d: %s", got.code, got.next)
	}
}
