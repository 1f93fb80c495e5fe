package config

import (
	"encoding/pem"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupd/internal/secretfiles"
	"github.com/lookupd/lookupd/internal/secrets"
	"github.com/lookupd/lookupd/internal/secrets/secretstest"
)

func TestBadFileIsBlamedOnItsOwnFlag(t *testing.T) {
	t.Parallel()
	authority, dir := secretstest.NewAuthority(t), t.TempDir()
	server := secretstest.WriteServer(t, t.TempDir(), authority.Issue(t, secretstest.Host("localhost")))
	files := secretstest.Write(t, dir, authority.Issue(t), secretstest.PEM(authority))
	if err := os.WriteFile(dir+"/garbage", []byte("garbage"), 0o600); err != nil {
		t.Fatal(err)
	}
	encrypted := pem.EncodeToMemory(&pem.Block{Type: "ENCRYPTED PRIVATE KEY", Bytes: []byte("x")})
	secretstest.Replace(t, dir+"/encrypted", encrypted)
	alsoBad := map[string][]string{
		"peer-tls-key": {files.Certificate, dir + "/encrypted"}, "peer-tls-root-ca-file": {files.Certificate},
	}
	good := map[string]string{
		"peer-tls-cert": files.Certificate, "peer-tls-key": files.Key, "peer-tls-root-ca-file": files.Authorities,
		"http-tls-cert": server.Certificate, "http-tls-key": server.Key,
	}
	for broken := range good {
		for _, bad := range append(alsoBad[broken], dir+"/garbage", dir+"/missing") {
			args := []string{"-check-config"}
			for name, path := range good {
				if name == broken {
					path = bad
				}
				args = append(args, "-"+name+"="+path)
			}
			if _, err := Parse(args, nil); err == nil || !strings.Contains(err.Error(), "-"+broken+" (flag)") {
				t.Errorf("-%s=%s: %v", broken, bad, err)
			}
		}
	}
}

func TestSecretsDirStandsForTheFourFilesOfPeers(t *testing.T) {
	t.Parallel()
	dir := t.TempDir() + "/secrets"
	if err := secrets.Create(dir, "test", secrets.Hosts{Names: []string{"localhost"}}, time.Now()); err != nil {
		t.Fatal(err)
	}
	otherKeys := secretstest.WriteGossipKeys(t, t.TempDir(), secretstest.GossipKey())
	peer := secrets.Files{Certificate: dir + "/peer.pem", Key: dir + "/peer-key.pem", Authorities: dir + "/ca.pem"}
	for flag, gossipKeys := range map[string]string{"": dir + "/gossip.key", otherKeys: otherKeys} {
		cfg, err := Parse([]string{"-bootstrap-expect=3", "-gossip-key-file=" + flag},
			[]string{"LOOKUPD_SECRETS_DIR=" + dir})
		if err != nil {
			t.Fatal(err)
		}
		// The directory also has a certificate for HTTPS, which stays off.
		if want := (secretfiles.Paths{Peer: peer, GossipKeys: gossipKeys}); cfg.secretPaths != want {
			t.Errorf("got %+v, want %+v", cfg.secretPaths, want)
		}
	}
	if err := os.Remove(peer.Key); err != nil {
		t.Fatal(err)
	}
	_, err := Parse([]string{"-check-config", "-secrets-dir=" + dir}, nil)
	if err == nil || !strings.Contains(err.Error(), "-peer-tls-key (-secrets-dir): ") {
		t.Errorf("without the key: %v", err)
	}
}

func TestKeyFileMayAlsoContainAnEncryptedKey(t *testing.T) {
	t.Parallel()
	authority := secretstest.NewAuthority(t)
	files := secretstest.WriteServer(t, t.TempDir(), authority.Issue(t, secretstest.Host("localhost")))
	key, err := os.ReadFile(files.Key)
	if err != nil {
		t.Fatal(err)
	}
	encrypted := pem.EncodeToMemory(&pem.Block{Type: "ENCRYPTED PRIVATE KEY", Bytes: []byte("x")})
	secretstest.Replace(t, files.Key, append(key, encrypted...))
	args := []string{"-check-config", "-http-tls-cert=" + files.Certificate, "-http-tls-key=" + files.Key}
	if _, err := Parse(args, nil); err != nil {
		t.Error(err)
	}
}

func TestLoopbackAdminAndSandboxFollowFromTheSettings(t *testing.T) {
	t.Parallel()
	tokens := t.TempDir() + "/tokens"
	secretstest.Replace(t, tokens, []byte("0123456789abcdef"))
	const local = "-tcp-address=127.0.0.1:4160 -http-address=127.0.0.1:4161 -peer-address=127.0.0.1:4162 " +
		"-gossip-address=127.0.0.1:4163 "
	for args, want := range map[string]struct{ loopbackAdmin, sandbox bool }{
		"":                                           {},
		"-admin-cidr=10.0.0.0/8":                     {},
		"-admin-cidr=10.0.0.0/8,::1":                 {loopbackAdmin: true},
		"-admin-cidr=0.0.0.0/0":                      {loopbackAdmin: true},
		local + "-admin-cidr=127.0.0.1":              {loopbackAdmin: true}, // A standalone peer admits no other.
		local + "-bootstrap-expect=1":                {sandbox: true},
		local + "-insecure":                          {sandbox: true},
		local + "-insecure -http-address=:1":         {},
		local + "-insecure -write-token-file=TOKENS": {},
	} {
		flags := strings.Fields(args)
		for i := range flags { // The path may contain spaces.
			flags[i] = strings.Replace(flags[i], "TOKENS", tokens, 1)
		}
		cfg, err := Parse(flags, nil)
		if err != nil {
			t.Fatal(err)
		}
		if cfg.IsLoopbackAdmin() != want.loopbackAdmin || cfg.IsLocalSandbox() != want.sandbox {
			t.Errorf("%s: got %t and %t, want %+v", args, cfg.IsLoopbackAdmin(), cfg.IsLocalSandbox(), want)
		}
	}
}
