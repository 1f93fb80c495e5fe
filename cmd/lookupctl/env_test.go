package main

import (
	"bytes"
	"context"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/output"
	"github.com/lookupd/lookupd/internal/testutil"
)

func TestReadFailsOver(t *testing.T) {
	t.Parallel()
	dead := testutil.FreeAddress(t)
	alone := peer(t, 503, map[string]any{"/lookup?topic=t": emptyWith("NO_QUORUM")})
	good := peer(t, 200, map[string]any{"/lookup?topic=t": map[string]any{
		"channels": []string{"c", "d"},
		"producers": []any{
			map[string]any{
				"broadcast_address": "::1", "tcp_port": 4150, "http_port": 4151, "hostname": "h",
				"version": "1.3.0",
			},
		},
	}})
	for name, how := range map[string]struct {
		env  map[string]string
		args []string
	}{
		"repeated":    {nil, []string{"-a", dead, "--address", alone, "-lookupd-http-address", "http://" + good + "/"}},
		"commas":      {nil, []string{"--endpoints=" + dead + "," + alone + "," + good}},
		"environment": {map[string]string{"LOOKUPD_ADDR": dead + "," + good}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			code, out, stderr := call(t, how.env, append([]string{"lookup", "t"}, how.args...)...)
			if code != exitOK || !strings.HasPrefix(out, "t: 1 nsqd, 2 channels: c d\n") ||
				!strings.Contains(out, "[::1]:4150") {
				t.Errorf("exit code %d\n%s%s", code, out, stderr)
			}
		})
	}
}

func TestStaleLookupIsMarked(t *testing.T) {
	t.Parallel()
	address := peer(t, 200, map[string]any{"/lookup?consistency=stale&topic=t": map[string]any{
		"channels":  []string{},
		"producers": []any{},
	}})
	code, out, stderr := call(t, nil, "lookup", "t", "-stale", "-o", "json", "-a", address)
	if code != exitOK || strings.TrimSpace(out) != `{"channels":[],"producers":[]}` ||
		stderr != "Stale: at most 120 ms old.\n" {
		t.Errorf("exit code %d, stdout %q, stderr %q", code, out, stderr)
	}
}

func TestOnlyYesConfirms(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]int{"y\n": 3, "YES\n": 3, "n\n": 1, "\n": 1, "": 1, "yep\n": 1} {
		p := newClusterPeer(t)
		code, _, stderr := callAtTerminal(t, text, "peer", "remove", "c", "-a", p.address)
		if n := len(p.changes()); n != want || (code == 0) != (want == 3) ||
			!strings.Contains(stderr, "Remove c (c-00000003)? [y/N]") {
			t.Errorf("%q: exit code %d after %d requests: %s", text, code, n, stderr)
		}
	}
}

// TestInterruptCancelsPrompt: an interrupt at the question ends the command, and what is
// typed after it confirms nothing.
func TestInterruptCancelsPrompt(t *testing.T) {
	t.Parallel()
	keyboard, typed := io.Pipe()
	defer typed.Close()
	ctx, interrupt := context.WithCancel(context.Background())
	p := newClusterPeer(t)
	asked := make(chan struct{})
	stderr := writerFunc(func(text []byte) (int, error) {
		if bytes.Contains(text, []byte("[y/N]")) {
			close(asked)
		}
		return len(text), nil
	})
	go func() {
		<-asked
		interrupt()
	}()
	ended := make(chan int, 1)
	go func() {
		ended <- run(ctx, []string{"topic", "delete", "orders", "-a", p.address},
			output.Streams{Out: io.Discard, Err: stderr, In: keyboard, InTerminal: true}, func(string) string {
				return ""
			})
	}()
	select {
	case code := <-ended:
		if code != exitFailed || len(p.changes()) > 0 {
			t.Errorf("exit code %d after %v", code, p.changes())
		}
	case <-time.After(10 * time.Second):
		t.Error("it still waits for an answer")
	}
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(text []byte) (int, error) { return f(text) }

func TestFirstTokenOfFileIsSent(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(path, []byte("0123456789abcdef\nthe-token-that-replaces-it\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	p := newClusterPeer(t)
	if code, _, stderr := call(t, map[string]string{"LOOKUPD_TOKEN_FILE": path}, "leader", "transfer", "-a",
		p.address); code != 0 {
		t.Fatal(stderr)
	}
	if p.tokens[len(p.tokens)-1] != "Bearer 0123456789abcdef" {
		t.Errorf("%v", p.tokens)
	}
}

// TestWriteFailsOver only when the one before surely did nothing.
func TestWriteFailsOver(t *testing.T) {
	t.Parallel()
	good := newClusterPeer(t)
	if code, out, stderr := call(t, nil, "topic", "create", "orders", "-a", testutil.FreeAddress(t), "-a",
		good.address); code != 0 {
		t.Errorf("after one that is down: %s%s", out, stderr)
	}
	cut := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			panic(http.ErrAbortHandler)
		}
	}))
	defer cut.Close()
	before := len(good.changes())
	code, _, stderr := call(t, nil, "topic", "create", "orders", "-a", cut.Listener.Addr().String(), "-a", good.address)
	if code != exitFailed || !strings.Contains(stderr, "may have been applied") || len(good.changes()) != before {
		t.Errorf("after one that was cut: exit code %d %s, %v", code, stderr, good.changes())
	}
	for name, address := range map[string]string{
		"it never shakes hands":          silent(t),
		"its certificate is not trusted": untrusted(t),
	} {
		before := len(good.changes())
		code, _, stderr := call(t, nil, "topic", "create", "orders", "-timeout=2s", "-a", "https://"+address, "-a",
			good.address)
		if code != exitOK || len(good.changes()) != before+1 {
			t.Errorf("%s: exit code %d %s, %v", name, code, stderr, good.changes())
		}
		code, _, stderr = call(t, nil, "topic", "create", "orders", "-timeout=500ms", "-a", "https://"+address)
		if code != exitFailed || strings.Contains(stderr, "may have been applied") {
			t.Errorf("%s: exit code %d, and a lie: %s", name, code, stderr)
		}
	}
}

// silent is an address where a connection is taken, and nothing comes of it.
func silent(t *testing.T) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	return listener.Addr().String()
}

// untrusted is a server with a certificate that nobody knows.
func untrusted(t *testing.T) string {
	t.Helper()
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

// TestProxyVariablesAreUsed runs itself again, since Go reads the environment once.
func TestProxyVariablesAreUsed(t *testing.T) {
	t.Parallel()
	const address, inside = "0.0.0.0:4161", "LOOKUPD_TEST_PROXY" // Go asks no proxy for 127.0.0.1
	if os.Getenv(inside) == "" {
		proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Host != address {
				t.Errorf("the proxy is asked for %s", r.URL)
			}
			w.WriteHeader(http.StatusServiceUnavailable)
		}))
		defer proxy.Close()
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run", "^"+t.Name()+"$")
		child.Env = append(os.Environ(), "HTTP_PROXY="+proxy.URL, "NO_PROXY=", "no_proxy=",
			inside+"="+proxy.Listener.Addr().String())
		if out, err := child.CombinedOutput(); err != nil {
			t.Errorf("%v: %s", err, out)
		}
		return
	}
	code, _, stderr := call(t, nil, "topics", "-a", address)
	if code != exitFailed || !strings.Contains(stderr, os.Getenv(inside)) || !strings.Contains(stderr, "NO_PROXY") {
		t.Errorf("exit code %d: %s", code, stderr)
	}
}

func TestInterruptEndsTheWaitForAPipe(t *testing.T) {
	t.Parallel()
	for _, flag := range []string{"--token-file", "--ca-file"} {
		path := filepath.Join(t.TempDir(), "pipe")
		must(t, syscall.Mkfifo(path, 0o600))
		ctx, interrupt := context.WithCancel(t.Context())
		var stderr strings.Builder
		exited := make(chan int)
		go func() {
			streams := output.Streams{Out: io.Discard, Err: &stderr}
			exited <- run(ctx, []string{"status", flag, path}, streams, func(string) string { return "" })
		}()
		writer, err := os.OpenFile(path, os.O_WRONLY, 0) // This returns once lookupctl has opened the pipe.
		must(t, err)
		interrupt()
		if code := <-exited; code == exitOK {
			t.Errorf("%s: exit code %d: %s", flag, code, &stderr)
		}
		must(t, writer.Close())
	}
}
