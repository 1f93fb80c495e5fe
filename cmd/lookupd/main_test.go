package main

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupd/internal/config"
	"github.com/lookupd/lookupd/internal/api"
)

func TestInvalidSettingsAreRejectedByName(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name string
		args []string
		file string
		env  []string
		want []string
	}{
		{
			name: "C1 unknown flag", args: []string{"-tcp-adress=x"},
			want: []string{"unknown flag -tcp-adress: did you mean -tcp-address?"},
		},
		{
			name: "C1 another daemon's flag", args: []string{"-data-dir=x"},
			want: []string{"-data-dir: did you mean -data-path?"},
		},
		{
			name: "negative duration in the file", file: "tombstone_lifetime = -5",
			want: []string{"-tombstone-lifetime (file ", "-5ms"},
		},
		{
			name: "C2 0 for a limit", env: []string{"LOOKUPD_MAX_REGISTRATIONS=0"},
			want: []string{"-max-registrations (environment LOOKUPD_MAX_REGISTRATIONS): "},
		},
		{name: "not a size", file: "min_free_disk = 'much'", want: []string{"min_free_disk = much: "}},
		{name: "another daemon's second flag", args: []string{"--retry-join=x"}, want: []string{"did you mean -join?"}},
		{
			name: "a word that may belong to a list", args: []string{"-join", "host1", "host2"},
			want: []string{`unexpected argument "host2"`},
		},
		{name: "C1 wrong type", args: []string{"-bootstrap-expect=many"}, want: []string{"bootstrap-expect", "many"}},
		{
			name: "C2 duration without unit", args: []string{"-tombstone-lifetime=45"},
			want: []string{"tombstone-lifetime"},
		},
		{
			name: "C2 negative duration", args: []string{"-inactive-producer-timeout=-1s"},
			want: []string{"-inactive-producer-timeout (flag)"},
		},
		{
			name: "C1 unknown key", file: "data_pth = 'x'",
			want: []string{`unknown key "data_pth": did you mean data_path?`},
		},
		{name: "C1 wrong type in the file", file: "insecure = 'perhaps'", want: []string{"insecure = perhaps"}},
		{name: "table in the file", file: "[join]\na = 1", want: []string{"join"}},
		{
			name: "more milliseconds than a duration holds", file: "tombstone_lifetime = 18446744073710",
			want: []string{"tombstone_lifetime = 18446744073710"},
		},
		{name: "not UTF-8", args: []string{"-log-prefix=\xff"}, want: []string{"-log-prefix (flag)", "UTF-8"}},
		{name: "not TOML", file: "data_path", want: []string{"-config"}},
		{
			name: "C1 wrong type in the environment", env: []string{"LOOKUPD_BOOTSTRAP_EXPECT=x"},
			want: []string{"LOOKUPD_BOOTSTRAP_EXPECT"},
		},
		{
			name: "not an address", args: []string{"-http-address=4161"},
			want: []string{"-http-address: the host is missing"},
		},
		{name: "not a port", args: []string{"-http-address=:99999"}, want: []string{`"99999" is not a port`}},
		{
			name: "C3 two listeners on one port", args: []string{"-http-address=0.0.0.0:4160"},
			want: []string{"0.0.0.0:4160 is already used by -tcp-address"},
		},
		{
			name: "C3 likewise, at other addresses",
			args: []string{"-tcp-address=:5000", "-http-address=127.0.0.1:5000"},
			want: []string{"127.0.0.1:5000 is already used by -tcp-address"},
		},
		{
			name: "a name that no peer can have", args: []string{"-node-name=my host"},
			want: []string{"-node-name (flag): invalid peer name"},
		},
		{
			name: "off loopback without -insecure", args: []string{"-join=h1"},
			want: []string{"-peer-address", "-gossip-address", "-insecure"},
		},
		{
			name: "C6 advertise 0.0.0.0", args: []string{"-peer-advertise-address=0.0.0.0:4162"},
			want: []string{"-peer-advertise-address"},
		},
		{name: "listener without a network", args: []string{"-network-http-address=:4164"}, want: []string{"NETWORK="}},
		{
			name: "listener on a used port", args: []string{"-network-http-address=a=:4161"},
			want: []string{"already used"},
		},
		{name: "level", args: []string{"-log-level=loud"}, want: []string{`invalid value "loud"`}},
		{name: "wait mode", args: []string{"-wait-for-commit=true"}, want: []string{"-wait-for-commit", "never"}},
		{name: "no quorum", args: []string{"-on-no-quorum=guess"}, want: []string{"-on-no-quorum"}},
		{name: "founder that never votes", args: []string{"-non-voter"}, want: []string{"-non-voter"}},
		{
			name: "a link that runs a script", args: []string{"-nsqadmin-url=javascript://host/%0aalert(1)"},
			want: []string{"-nsqadmin-url"},
		},
		{name: "admin networks", args: []string{"-admin-cidr=10.0.0.0/33"}, want: []string{"admin-cidr"}},
		{
			name: "C2 0 where senseless, and other faults at once",
			args: []string{"-log-level=loud", "-tombstone-lifetime=0s"},
			want: []string{"-log-level", "-tombstone-lifetime"},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			args := c.args
			if c.file != "" {
				args = append(args, "-config", writeFile(t, c.file))
			}
			var stdout, stderr bytes.Buffer
			if code := run(args, c.env, &stdout, &stderr); code != exitConfig {
				t.Errorf("exit code %d", code)
			}
			for _, want := range c.want {
				if !strings.Contains(stderr.String(), want) {
					t.Errorf("%q is not in: %s", want, stderr.String())
				}
			}
		})
	}
}

func TestPrintConfigIsAConfigFile(t *testing.T) {
	t.Parallel()
	var first bytes.Buffer
	if code := run([]string{"-print-config", "-join=a,b", "-insecure"}, nil, &first, os.Stderr); code != exitStopped {
		t.Fatalf("exit code %d", code)
	}
	if !strings.Contains(first.String(), `join = ["a", "b"] # flag`) {
		t.Error(first.String())
	}
	var second bytes.Buffer
	if code := run([]string{"-print-config", "-config", writeFile(t, first.String())}, nil, &second,
		os.Stderr); code != exitStopped {
		t.Fatalf("exit code %d", code)
	}
	for i, line := range strings.Split(first.String(), "\n") {
		value, _, _ := strings.Cut(line, " #")
		if again, _, _ := strings.Cut(strings.Split(second.String(), "\n")[i], " #"); again != value {
			t.Errorf("%q became %q", value, again)
		}
	}
}

func TestPrintConfigKeepsEveryText(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "a\nb")
	if err := os.WriteFile(file, []byte(`log_prefix = "\u0001\u001b\u007f\\ \" \n"`), 0o600); err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	if code := run([]string{"-print-config", "-config", file}, nil, &out, os.Stderr); code != exitStopped {
		t.Fatalf("exit code %d", code)
	}
	cfg, err := config.Parse([]string{"-config", writeFile(t, out.String())}, nil)
	if err != nil || cfg.LogPrefix != "\x01\x1b\x7f\\ \" \n" {
		t.Errorf("%q, %v, from\n%s", cfg.LogPrefix, err, out.String())
	}
}

func TestHelpListsEachFlagOnce(t *testing.T) {
	t.Parallel()
	listed := func(arg string) (names []string) {
		var out bytes.Buffer
		if code := run([]string{arg}, nil, &out, os.Stderr); code != exitStopped {
			t.Fatalf("exit code %d", code)
		}
		for _, m := range regexp.MustCompile(`(?m)^  -([a-z-]+) `).FindAllStringSubmatch(out.String(), -1) {
			names = append(names, m[1])
		}
		slices.Sort(names)
		return names
	}
	all := []string{"check-config", "help-all", "print-config", "version"}
	for _, s := range loopbackOptions(t, t.TempDir()).Settings() {
		all = append(all, s.Name)
		if strings.HasPrefix(s.Name, "port") || strings.HasPrefix(s.Name, "service-") {
			t.Errorf("-%s: Kubernetes sets such variables", s.Name)
		}
	}
	slices.Sort(all)
	if got := listed("-help-all"); !slices.Equal(got, all) || len(all) > 53 {
		t.Errorf("-help-all shows %d flags of %d, at most 53: %v", len(got), len(all), got)
	}
	if common := listed("-help"); len(common) > 28 || !slices.Contains(common, "join") ||
		slices.Contains(common, "min-free-disk") {
		t.Errorf("-help shows %v", common)
	}
}

func TestCheckConfigValidatesWithoutSideEffects(t *testing.T) {
	t.Parallel()
	data := t.TempDir() + "/data"
	good := writeFile(t, "data_path = \""+data+"\"\nbootstrap_expect = 3\n")
	var out, stderr bytes.Buffer
	if code := run([]string{"-check-config", "-config", good, "-insecure"}, nil, &out, &stderr); code != exitStopped ||
		stderr.Len() > 0 {
		t.Errorf("exit code %d: %s", code, stderr.String())
	}
	for text, want := range map[string]string{
		"dta_path = \"x\"":                "did you mean data_path?",
		"bootstrap_expect = \"x\"":        "bootstrap_expect = x: ",
		"bootstrap_expect = 12":           "must be from 0 to 9, not 12",
		"print_config = true":             "unknown key \"print_config\"",
		"bootstrap_expect = ":             "lookupd.toml",
		"[listeners]\ntcp = \"x\"":        "unknown key \"listeners\"",
		"tombstone_lifetime = -1":         "must be greater than 0, not -1ms",
		"peer_address = \"0.0.0.0:4162\"": "lookupctl secrets init",
	} {
		stderr.Reset()
		if code := run([]string{"-check-config", "-config", writeFile(t, text)}, nil, io.Discard,
			&stderr); code != exitConfig || !strings.Contains(stderr.String(), want) {
			t.Errorf("%s: exit code %d: %s, want %s", text, code, stderr.String(), want)
		}
	}
	if _, err := os.Stat(data); err == nil {
		t.Error("the data directory was made")
	}
}

func TestStopTimeoutIsValidatedAndSplit(t *testing.T) {
	t.Parallel()
	file := writeFile(t, "stop_timeout = 7000\n")
	for _, test := range []struct {
		args, environ      []string
		want               time.Duration
		handOver, requests time.Duration
	}{
		{nil, nil, 5 * time.Second, 3 * time.Second, time.Second},
		{[]string{"-stop-timeout=1s"}, nil, time.Second, 600 * time.Millisecond, 200 * time.Millisecond},
		{[]string{"-config", file}, nil, 7 * time.Second, 4200 * time.Millisecond, 1400 * time.Millisecond},
		{
			[]string{"-config", file},
			[]string{"LOOKUPD_STOP_TIMEOUT=10m"},
			10 * time.Minute, 6 * time.Minute,
			2 * time.Minute,
		},
	} {
		cfg, err := config.Parse(test.args, test.environ)
		if err != nil {
			t.Error(test.args, err)
			continue
		}
		if handOver, requests := stopTimes(cfg.StopTimeout); cfg.StopTimeout != test.want ||
			handOver != test.handOver || requests != test.requests {
			t.Errorf("with the flags %q, -stop-timeout is %s (%s for the transfer, %s for requests), want %s (%s, %s)",
				test.args, cfg.StopTimeout, handOver, requests, test.want, test.handOver, test.requests)
		}
	}
	for _, value := range []string{"0", "-1s", "999ms", "10m1s", "5", "x"} {
		var stderr bytes.Buffer
		code := run([]string{"-stop-timeout=" + value}, nil, io.Discard, &stderr)
		if code != exitConfig || !strings.Contains(stderr.String(), "stop-timeout") {
			t.Errorf("%q: exit code %d: %s", value, code, stderr.String())
		}
	}
}

func TestIgnoredInputLogsAWarning(t *testing.T) {
	t.Parallel()
	empty := writeFile(t, "log-level = ''\nbroadcast_address = ''\njoin = []\n")
	for name, c := range map[string]struct {
		args []string
		env  []string
		want string // want is the expected warning, if any.
	}{
		"a misspelt variable": {
			env:  []string{"LOOKUPD_DATA_DIR=/data"},
			want: `LOOKUPD_DATA_DIR="no setting of lookupd: did you mean LOOKUPD_DATA_PATH?"`,
		},
		"letters that changed places": {env: []string{"LOOKUPD_JION=host1"}, want: "did you mean LOOKUPD_JOIN?"},
		"all in lower case":           {env: []string{"lookupd_join=host1"}, want: "did you mean LOOKUPD_JOIN?"},
		"a repeated flag": {
			args: []string{"-node-name=a", "-node-name=b"}, want: "are ignored -node-name=a",
		},
		"a repeated list": {args: []string{"-admin-cidr=10.0.0.1", "-admin-cidr=10.0.0.2"}},
		"a plural": {
			env: []string{"LOOKUPD_TCP_ALLOW_CIDRS=10.0.0.0/8"}, want: "did you mean LOOKUPD_TCP_ALLOW_CIDR?",
		},
		"small letters": {
			env: []string{"LOOKUPD_data_path=/data"}, want: "did you mean LOOKUPD_DATA_PATH?",
		},
		"a variable like none": {
			env: []string{"LOOKUPD_PORT=4160"}, want: `LOOKUPD_PORT="no setting of lookupd"`,
		},
		"Kubernetes' variables": {
			env: []string{
				"LOOKUPD_PORT=tcp://10.0.0.1:4161", "LOOKUPD_SERVICE_HOST=10.0.0.1", "LOOKUPD_SERVICE_PORT_TCP=4160",
				"LOOKUPD_PORT_4160_TCP=tcp://10.0.0.1:4160", "LOOKUPD_PORT_4160_TCP_ADDR=10.0.0.1",
			},
		},
		"those of a Service lookupd-http": {
			env: []string{
				"LOOKUPD_HTTP_PORT=tcp://10.0.0.1:4161", "LOOKUPD_HTTP_SERVICE_PORT=4161",
				"LOOKUPD_HTTP_PORT_4161_TCP_PROTO=tcp",
			},
		},
		"lookupctl's variables": {
			env: []string{"LOOKUPD_ADDR=host1", "LOOKUPD_TOKEN_FILE=t", "LOOKUPD_CA_FILE=c"},
		},
		"words": {
			args: []string{"run", "-log-level=info", ">/dev/null", "2>&1", "&"},
			want: `arguments="[run >/dev/null 2>&1 &]"`,
		},
		"a switch with a blank": {args: []string{"--verbose", "false", "-insecure", "true"}},
		"empty values": {
			args: []string{"", "--broadcast-address=", "-config=" + empty},
			env:  []string{"LOOKUPD_BOOTSTRAP_EXPECT=", "LOOKUPD_STOP_TIMEOUT=", "LOOKUPD_ADMIN_CIDR="},
		},
		"300 without a unit": {
			args: []string{"-config=" + writeFile(t, "inactive_producer_timeout = 300")},
			want: "a number without a unit is in milliseconds inactive_producer_timeout=300ms",
		},
		"an address of another host": {
			args: []string{"-tcp-address=192.0.2.1:4160"}, want: "lookupd could not start on this host",
		},
	} {
		t.Run(name, func(t *testing.T) {
			var stderr bytes.Buffer
			env := append(c.env, "LOOKUPD_DATA_PATH="+t.TempDir()) // The working directory may be read-only.
			if code := run(append(c.args, "-check-config"), env, io.Discard, &stderr); code != exitStopped {
				t.Errorf("exit code %d", code)
			}
			if !strings.Contains(stderr.String(), c.want) || (c.want == "") != (stderr.Len() == 0) {
				t.Errorf("want %q, got %s", c.want, stderr.String())
			}
		})
	}
}

func TestWarningsAreLoggedBesideErrors(t *testing.T) {
	t.Parallel()
	var stderr bytes.Buffer
	run([]string{"-peer-tls-key=key.pem"}, []string{"LOOKUPD_PEER_TLS_CRT=peer.pem"}, io.Discard, &stderr)
	for _, want := range []string{"did you mean LOOKUPD_PEER_TLS_CERT?", "-peer-tls-cert (default): is missing"} {
		if !strings.Contains(stderr.String(), want) {
			t.Errorf("no %q in %s", want, stderr.String())
		}
	}
}

func writeFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "lookupd.toml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// limitFlags are the flags that limit resource use.
var limitFlags = []string{"max-connections", "max-connections-per-address", "max-registrations", "min-free-disk"}

func TestLimitsOutOfRangeAreRejected(t *testing.T) {
	t.Parallel()
	cfg, err := config.Parse(nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range limitFlags {
		for _, value := range []string{"-1", "99999999999999999999", "x", "-5s", "99999999999GiB"} {
			if _, err := config.Parse([]string{"-" + name + "=" + value}, nil); err == nil ||
				!strings.Contains(err.Error(), name) {
				t.Errorf("-%s=%s: %v", name, value, err)
			}
		}
		i := slices.IndexFunc(cfg.Settings(), func(s api.Setting) bool { return s.Name == name })
		if value := cfg.Settings()[i].Value; value != "" {
			if _, err := config.Parse([]string{"-" + name + "=" + value}, nil); err != nil {
				t.Errorf("-%s=%s, its default: %v", name, value, err)
			}
		}
	}
	if cfg, err := config.Parse([]string{"-max-registrations=10"}, nil); err != nil || cfg.MaxRegistrations != 1000 ||
		len(cfg.Warnings) != 1 {
		t.Errorf("-max-registrations=10: %v, %d with %v", err, cfg.MaxRegistrations, cfg.Warnings)
	}
	for _, c := range []struct{ flag, want string }{
		{"-max-connections=0", "-max-connections (flag): must be from 1 to 1000000000, not 0"},
		{"-max-registrations=0", "-max-registrations (flag): must be from 1 to 1000000000, not 0"},
		{"-min-free-disk=1TB", "not a size such as"},
	} {
		var stderr bytes.Buffer
		if code := run([]string{c.flag}, nil, os.Stdout, &stderr); code != exitConfig ||
			!strings.Contains(stderr.String(), c.want) {
			t.Errorf("%s: %d %s", c.flag, code, stderr.String())
		}
	}
}
