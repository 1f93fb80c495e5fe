package main

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupd/internal/config"
	"github.com/lookupd/lookupd/internal/secrets"
	"github.com/lookupd/lookupd/internal/secrets/secretstest"
)

// secretArgs makes secrets and returns the flags that name them.
func secretArgs(t *testing.T) (dir string, args []string) {
	t.Helper()
	dir = filepath.Join(t.TempDir(), "secrets")
	if err := secrets.Create(dir, secrets.DefaultCluster, secrets.Hosts{}, time.Now()); err != nil {
		t.Fatal(err)
	}
	return dir, []string{
		"-peer-tls-cert=" + filepath.Join(dir, secrets.CertificateFile),
		"-peer-tls-key=" + filepath.Join(dir, secrets.KeyFile),
		"-peer-tls-root-ca-file=" + filepath.Join(dir, secrets.AuthorityFile),
		"-gossip-key-file=" + filepath.Join(dir, secrets.GossipKeyFile),
	}
}

func TestExposedPortsRequireSecretsOrInsecure(t *testing.T) {
	t.Parallel()
	_, all := secretArgs(t)
	certificates, key := all[:3], all[3:]
	for name, c := range map[string]struct {
		args       []string
		want       []string // want lists parts of the error, or is nil if there is none.
		unprotects string
	}{
		"both":                {args: slices.Concat([]string{"-join=h1"}, all)},
		"both, and -insecure": {args: slices.Concat([]string{"-join=h1", "-insecure"}, all)},
		"neither": {
			args: []string{"-join=h1"},
			want: []string{
				"-peer-address", "-peer-tls-cert", "-gossip-address", "-gossip-key-file", "lookupctl secrets init",
				"-insecure",
			},
		},
		"neither, and -insecure": {
			args: []string{"-join=h1", "-insecure"}, unprotects: "certificates, gossip key",
		},
		"no key": {
			args: slices.Concat([]string{"-join=h1"}, certificates), want: []string{"-gossip-address (default)"},
		},
		"no key, and -insecure": {
			args: slices.Concat([]string{"-join=h1", "-insecure"}, certificates), unprotects: "gossip key",
		},
		"no certificates": {
			args: slices.Concat([]string{"-join=h1"}, key), want: []string{"-peer-address (default)"},
		},
		"alone": {args: nil},
		"alone, but open": {
			args: []string{"-peer-address=:4162"},
			want: []string{"-peer-address (flag)", ":4162 is open to the network"},
		},
		"alone, -insecure without meaning": {args: []string{"-insecure"}},
	} {
		t.Run(name, func(t *testing.T) {
			cfg, err := config.Parse(c.args, nil)
			if (err != nil) != (c.want != nil) {
				t.Fatalf("got %v, want %q", err, c.want)
			}
			for _, want := range c.want {
				if !strings.Contains(err.Error(), want) {
					t.Errorf("%q is not in: %v", want, err)
				}
			}
			if err == nil && cfg.MissingProtection() != c.unprotects {
				t.Errorf("warns of %q, want %q", cfg.MissingProtection(), c.unprotects)
			}
		})
	}
}

func TestInvalidPeerSecretsAreRejected(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		spoil func(t *testing.T, dir string, args []string) []string
		want  []string
	}{
		"C8 key of 15 bytes": {func(t *testing.T, dir string, args []string) []string {
			secretstest.Replace(t, filepath.Join(dir, secrets.GossipKeyFile), []byte("MTIzNDU2Nzg5MDEyMzQ1\n"))
			return args
		}, []string{"-gossip-key-file (flag)", secrets.GossipKeyFile, "15 bytes, want 32"}},
		"C8 key that is not base64": {func(t *testing.T, dir string, args []string) []string {
			secretstest.Replace(t, filepath.Join(dir, secrets.GossipKeyFile), []byte("swordfish"))
			return args
		}, []string{"-gossip-key-file", "not base64"}},
		"C8 key that others read": {func(t *testing.T, dir string, args []string) []string {
			chmod(t, filepath.Join(dir, secrets.GossipKeyFile), 0o644)
			return args
		}, []string{"-gossip-key-file", "mode 0644", "chmod 0600"}},
		"C8 key that is not there": {func(_ *testing.T, dir string, args []string) []string {
			return append(args[:3], "-gossip-key-file="+dir+"/absent")
		}, []string{"-gossip-key-file", "/absent"}},
		"C9 certificate alone": {
			func(_ *testing.T, _ string, args []string) []string { return args[:1] },
			[]string{"-peer-tls-key (default)", "-peer-tls-root-ca-file (default)", "or none"},
		},
		"C9 key that others read": {func(t *testing.T, dir string, args []string) []string {
			chmod(t, filepath.Join(dir, secrets.KeyFile), 0o640|0o004)
			return args
		}, []string{"-peer-tls-key", secrets.KeyFile, "chmod 0600"}},
		"C9 certificate of another authority": {func(t *testing.T, dir string, args []string) []string {
			secretstest.Replace(t, filepath.Join(dir, secrets.AuthorityFile),
				secretstest.PEM(secretstest.NewAuthority(t)))
			return args
		}, []string{"-peer-tls-cert (flag)", secrets.CertificateFile, "unknown authority", "-peer-tls-root-ca-file"}},
		"C9 expired certificate": {func(t *testing.T, dir string, _ []string) []string {
			authority := secretstest.NewAuthority(t)
			f := secretstest.Write(t, dir, authority.Issue(t, secretstest.Valid(-2*time.Hour, -time.Hour)),
				secretstest.PEM(authority))
			return []string{
				"-peer-tls-cert=" + f.Certificate, "-peer-tls-key=" + f.Key, "-peer-tls-root-ca-file=" + f.Authorities,
			}
		}, []string{"-peer-tls-cert", "expired"}},
	} {
		t.Run(name, func(t *testing.T) {
			dir, args := secretArgs(t)
			secret, err := os.ReadFile(filepath.Join(dir, secrets.GossipKeyFile))
			if err != nil {
				t.Fatal(err)
			}
			var stdout, stderr bytes.Buffer
			if code := run(append(c.spoil(t, dir, args), "-insecure", "-check-config"), nil, &stdout,
				&stderr); code != exitConfig {
				t.Errorf("exit code %d", code)
			}
			for _, want := range c.want {
				if !strings.Contains(stderr.String(), want) {
					t.Errorf("%q is not in: %s", want, stderr.String())
				}
			}
			for line := range strings.Lines(string(secret)) {
				if strings.Contains(stderr.String()+stdout.String(), strings.TrimSpace(line)) ||
					strings.Contains(stderr.String(), "swordfish") {
					t.Errorf("a secret is in: %s", stderr.String())
				}
			}
		})
	}
}

func chmod(t *testing.T, path string, mode os.FileMode) {
	t.Helper()
	if err := os.Chmod(path, mode); err != nil {
		t.Fatal(err)
	}
}

func TestInvalidHTTPSecretsAreRejected(t *testing.T) {
	t.Parallel()
	authority := secretstest.NewAuthority(t)
	files := secretstest.WriteServer(t, t.TempDir(), authority.Issue(t, secretstest.Host("localhost")))
	hostless := secretstest.WriteServer(t, t.TempDir(), authority.Issue(t))
	short := writeFile(t, "short")
	for name, test := range map[string]struct {
		args []string
		want string
	}{
		"C9 certificate alone": {
			[]string{"-http-tls-cert=" + files.Certificate}, "-http-tls-key (default): is missing",
		},
		"C9 key alone": {[]string{"-http-tls-key=" + files.Key}, "-http-tls-cert (default): is missing"},
		"C9 certificate of no host": {
			[]string{"-http-tls-cert=" + hostless.Certificate, "-http-tls-key=" + hostless.Key}, "it has no DNS name",
		},
		"C9 files that are not there": {[]string{"-http-tls-cert=/absent", "-http-tls-key=/absent"}, "/absent"},
		"C8 lookup token too short": {
			[]string{"-lookup-token-file=" + short}, "-lookup-token-file (flag): no usable token",
		},
		"C8 lookup tokens absent": {[]string{"-lookup-token-file=/absent"}, "/absent"},
	} {
		t.Run(name, func(t *testing.T) {
			var stderr bytes.Buffer
			if code := run(append(test.args, "-check-config"), nil, io.Discard, &stderr); code != exitConfig ||
				!strings.Contains(stderr.String(), test.want) {
				t.Errorf("exit code %d: %s", code, stderr.String())
			}
		})
	}
}
