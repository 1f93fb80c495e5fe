package config

import (
	"encoding/pem"
	"os"
	"strings"
	"testing"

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
