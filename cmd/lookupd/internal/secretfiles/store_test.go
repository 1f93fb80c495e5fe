package secretfiles_test

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/cmd/lookupd/internal/secretfiles"
	"github.com/lookupd/lookupd/internal/secrets"
	"github.com/lookupd/lookupd/internal/secrets/secretstest"
)

// fixture is a Store with its log.
type fixture struct {
	*secretfiles.Store
	t      *testing.T
	logged bytes.Buffer
}

func load(t *testing.T, paths secretfiles.Paths) *fixture {
	t.Helper()
	store, err := secretfiles.Load(paths)
	if err != nil {
		t.Fatal(err)
	}
	f := &fixture{Store: store, t: t}
	f.LogStart(f.log())
	return f
}

func (f *fixture) log() *slog.Logger { return slog.New(slog.NewTextHandler(&f.logged, nil)) }

func (f *fixture) poll(times int) {
	for range times {
		f.Poll(f.t.Context(), f.log())
	}
}

func (f *fixture) wantLogged(text string, times int) {
	f.t.Helper()
	if got := strings.Count(f.logged.String(), text); got != times {
		f.t.Errorf("%q is in the log %d times, want %d:\n%s", text, got, times, &f.logged)
	}
}

// wantError checks the error of the only group. An empty text means none.
func (f *fixture) wantError(text string) {
	f.t.Helper()
	err := f.States()[0].Err
	if (err == nil) != (text == "") || err != nil && !strings.Contains(err.Error(), text) {
		f.t.Errorf("got the error %v, want %q", err, text)
	}
}

func remove(t *testing.T, path string) {
	t.Helper()
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
}

func chmod(t *testing.T, path string, mode os.FileMode) {
	t.Helper()
	if err := os.Chmod(path, mode); err != nil {
		t.Fatal(err)
	}
}

// The wait of a rolling restart reads the status just after the start.
func TestFileThatWasUnusableAtTheStartIsReportedWithoutAGap(t *testing.T) {
	t.Parallel()
	missing := filepath.Join(t.TempDir(), "missing")
	for setting, paths := range map[string]secretfiles.Paths{
		"admin-token-file":     {AdminTokens: missing},
		"lookup-token-file":    {LookupTokens: missing},
		"write-token-file":     {WriteTokens: missing},
		"gossip-key-file":      {GossipKeys: missing},
		"peer-tls-cert":        {Peer: secrets.Files{Certificate: missing, Key: "key", Authorities: "ca"}},
		"http-tls-cert":        {HTTPS: secrets.ServerFiles{Certificate: missing, Key: "key"}},
		"http-client-tls-cert": {NSQDClient: secrets.ClientFiles{Certificate: missing, Key: "key"}},
	} {
		f := load(t, paths)
		for polls := range 4 {
			f.wantError("no such file")
			if f.BlocksClients() == (setting == "admin-token-file") {
				t.Errorf("-%s, after %d polls: blocked=%t", setting, polls, f.BlocksClients())
			}
			f.poll(1)
		}
		f.wantLogged("starting without a file that cannot be used", 1)
		f.wantLogged("setting="+setting, 1)
	}
}

func TestOnlyAFileThatWasNeverUsableBlocksClients(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	paths := secretfiles.Paths{LookupTokens: dir + "/lookup", WriteTokens: dir + "/write"}
	secretstest.Replace(t, paths.LookupTokens, []byte("#"+tokenA))
	secretstest.Replace(t, paths.WriteTokens, []byte(tokenA))
	f := load(t, paths)
	if !f.BlocksClients() {
		t.Error("a lookup token file without a token does not block")
	}
	secretstest.Replace(t, paths.LookupTokens, []byte(tokenA))
	remove(t, paths.WriteTokens)
	f.poll(3)
	if f.BlocksClients() {
		t.Error("still blocked, although both files have been loaded")
	}
}

func TestGossipKeysAreReloadedOnlyIfUsable(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	paths := secretfiles.Paths{GossipKeys: filepath.Join(dir, "gossip.key")}
	f := load(t, paths)
	if keys := f.GossipKeys(); len(keys) != 1 || keys.Same(load(t, paths).GossipKeys()) {
		t.Error("two peers without the file must each have a key of their own")
	}
	key := secretstest.GossipKey()
	secretstest.WriteGossipKeys(t, dir, key)
	f.poll(1)
	f.wantError("")
	chmod(t, secretstest.WriteGossipKeys(t, dir, secretstest.GossipKey()), 0o604)
	f.poll(5)
	f.wantError("mode 0604")
	f.wantLogged("keeping what is in use", 1)
	if !f.GossipKeys().Same(secretstest.Keys(key)()) {
		t.Error("the last usable key is not in use")
	}
}

func TestClientCertificateIsReloadedOnlyIfUsable(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	files := secretstest.WriteServer(t, dir, secretstest.Pair{})
	f := load(t, secretfiles.Paths{NSQDClient: secrets.ClientFiles(files)})
	if len(f.NSQDClient().Own().Certificate) != 0 {
		t.Error("there is a certificate without a usable file")
	}
	pair := secretstest.SelfSigned(t)
	secretstest.WriteServer(t, dir, pair)
	chmod(t, files.Key, 0o644) // nsqadmin accepts this mode.
	f.poll(1)
	f.wantError("")
	remove(t, files.Key)
	f.poll(3)
	if e := f.States()[0].FileError(); e.Setting != "http-client-tls-key" {
		t.Errorf("got the error %v", e)
	}
	if !slices.EqualFunc(f.NSQDClient().Own().Certificate, pair.TLS(t).Certificate, bytes.Equal) {
		t.Error("the last usable certificate is not in use")
	}
}
