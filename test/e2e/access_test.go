package e2e_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
)

// These users need no account.
const rootUID, peerUID, otherUID = 0, 61001, 61002

// TestAccessOnAPeersHost runs a peer as an unprivileged user, with lookup and write tokens but no admin token.
func TestAccessOnAPeersHost(t *testing.T) {
	t.Parallel()
	h := newSharedHost(t)
	address := h.peer.HTTPAddress()

	var token string
	for _, uid := range []int{rootUID, peerUID} {
		backup := filepath.Join(h.home(uid), "backup")
		h.mustLookupctl(uid, address, "snapshot", "save", backup)
		h.mustLookupctl(uid, address, "snapshot", "inspect", backup)
		token = strings.TrimSpace(h.mustLookupctl(uid, address, "token"))
		wantStatusWithToken(t, http.MethodGet, h.peer.URL(api.PathSnapshot), token, http.StatusOK)
	}
	h.wantSudoAdvice(otherUID, address, "snapshot", "save", filepath.Join(h.home(otherUID), "backup"))
	h.wantSudoAdvice(otherUID, address, "token")

	proxy := newTCPProxy(t, address)
	for _, base := range []string{"http://" + address, "http://" + proxy.address} {
		wantStatusWithToken(t, http.MethodGet, base+api.PathTopics, "", http.StatusUnauthorized)
		wantStatusWithToken(t, http.MethodPost, base+api.PathTopicDelete+"?topic=orders", "", http.StatusUnauthorized)
		wantStatusWithToken(t, http.MethodGet, base+api.PathSnapshot, "", http.StatusForbidden)
	}
	h.wantSudoAdvice(rootUID, proxy.address, "snapshot", "save", filepath.Join(h.home(rootUID), "proxied"))
	if sent := proxy.sent.String(); !strings.Contains(sent, api.UserAgent) || strings.Contains(sent, token) {
		t.Errorf("the proxy has forwarded this, want lookupctl's requests without the token %s:\n%s", token, sent)
	}

	must(t, h.peer.Stop(patience))
	h.start(h.peer)
	wantStatusWithToken(t, http.MethodGet, h.peer.URL(api.PathSnapshot), token, http.StatusForbidden)
	wantStatusWithToken(t, http.MethodGet, h.peer.URL(api.PathTopics), token, http.StatusUnauthorized)
	token = strings.TrimSpace(h.mustLookupctl(peerUID, address, "token"))
	wantStatusWithToken(t, http.MethodGet, h.peer.URL(api.PathSnapshot), token, http.StatusOK)
}

// sharedHost is a host with several users, of whom peerUID runs a peer.
type sharedHost struct {
	*world
	peer *supervisor.Peer
}

func newSharedHost(t *testing.T) sharedHost {
	t.Helper()
	if _, err := exec.LookPath("setpriv"); err != nil || os.Geteuid() != rootUID {
		testutil.SkipMissing(t, "root and setpriv")
	}
	h := sharedHost{world: newWorld(t)}
	readable(t, h.dir)
	copyProgram(t, binaries.lookupd, filepath.Join(h.dir, "lookupd"))
	copyProgram(t, lookupctlPath(t), filepath.Join(h.dir, "lookupctl"))
	for _, uid := range []int{rootUID, peerUID, otherUID} {
		must(t, os.Mkdir(h.home(uid), 0o700))
		must(t, os.Chown(h.home(uid), uid, uid))
	}
	var args []string
	for _, kind := range []string{"lookup", "write"} {
		file := filepath.Join(h.home(peerUID), kind+"-tokens")
		must(t, os.WriteFile(file, []byte("0123456789abcdef-"+kind+"\n"), 0o600))
		must(t, os.Chown(file, peerUID, peerUID))
		args = append(args, "-"+kind+"-token-file="+file)
	}
	id := fmt.Sprint(peerUID)
	h.peer = h.NewPeer(supervisor.PeerConfig{
		Name: "a", Path: filepath.Join(h.dir, "lookupd"), Dir: h.home(peerUID), Log: filepath.Join(h.dir, "a.log"),
		Ports: ports(t, 1)[0], Args: args,
		Wrap: []string{"setpriv", "--reuid", id, "--regid", id, "--clear-groups", "--pdeathsig", "keep"},
	})
	h.start(h.peer)
	return h
}

func (h sharedHost) home(uid int) string { return filepath.Join(h.dir, fmt.Sprint("home-", uid)) }

// lookupctl runs lookupctl as a user who has no settings. It retries exit code 4, no quorum.
func (h sharedHost) lookupctl(uid int, address string, args ...string) (result ctlResult) {
	h.t.Helper()
	ctx := within(h.t, patience)
	must(h.t, retryNoQuorum(ctx, func() error {
		var stdout, stderr strings.Builder
		cmd := exec.CommandContext(ctx, filepath.Join(h.dir, "lookupctl"), append([]string{"-a", address}, args...)...)
		cmd.Dir, cmd.Env = h.home(uid), []string{}
		cmd.Stdout, cmd.Stderr = &stdout, &stderr
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(uid), Gid: uint32(uid)}}
		if err := cmd.Run(); cmd.ProcessState == nil {
			return err
		}
		result = ctlResult{strings.Join(args, " "), cmd.ProcessState.ExitCode(), stdout.String(), stderr.String()}
		if result.code == exitNoQuorum {
			return errNoQuorum
		}
		return nil
	}))
	return result
}

func (h sharedHost) mustLookupctl(uid int, address string, args ...string) (stdout string) {
	h.t.Helper()
	result := h.lookupctl(uid, address, args...)
	if result.code != 0 {
		h.t.Fatalf("user %d: %s: exit code %d: %s", uid, result.line, result.code, result)
	}
	return result.stdout
}

func (h sharedHost) wantSudoAdvice(uid int, address string, args ...string) {
	h.t.Helper()
	result := h.lookupctl(uid, address, args...)
	if result.code != 1 || result.stdout != "" || !strings.Contains(result.stderr, "sudo") {
		h.t.Errorf("user %d: %s: exit code %d, want 1 and only the advice to use sudo: %s",
			uid, result.line, result.code, result)
	}
}

// wantStatusWithToken sends a request with nothing but net/http and a token, which may be empty. It retries NO_QUORUM.
func wantStatusWithToken(t *testing.T, method, url, token string, want int) {
	t.Helper()
	ctx := within(t, patience)
	request, err := http.NewRequestWithContext(ctx, method, url, nil)
	must(t, err)
	request.Close = true
	if token != "" {
		request.Header.Set("Authorization", "Bearer "+token)
	}
	must(t, retryNoQuorum(ctx, func() error {
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		if response.Header.Get("X-Lookupd-Error") == "NO_QUORUM" {
			return errNoQuorum
		}
		if response.StatusCode != want {
			t.Errorf("%s %s with the token %q: status %d, want %d", method, url, token, response.StatusCode, want)
		}
		return nil
	}))
}

// tcpProxy forwards connections from a loopback port unchanged, as socat or an SSH tunnel does.
type tcpProxy struct {
	address string
	sent    syncBuffer // sent has all that clients have sent.
}

// newTCPProxy starts a proxy that stops with the test.
func newTCPProxy(t testing.TB, server string) *tcpProxy {
	t.Helper()
	listener, err := net.Listen("tcp", supervisor.Address(0))
	must(t, err)
	p := &tcpProxy{address: listener.Addr().String()}
	var wg sync.WaitGroup
	t.Cleanup(func() {
		_ = listener.Close()
		wg.Wait()
	})
	wg.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			wg.Go(func() { p.forward(t.Context(), client, server) })
		}
	})
	return p
}

func (p *tcpProxy) forward(ctx context.Context, client net.Conn, address string) {
	defer client.Close()
	server, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	var wg sync.WaitGroup
	wg.Go(func() {
		_, _ = io.Copy(server, io.TeeReader(client, &p.sent))
		_ = server.Close()
	})
	_, _ = io.Copy(client, server)
	_ = client.Close()
	wg.Wait()
}
