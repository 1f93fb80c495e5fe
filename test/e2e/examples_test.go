package e2e_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	daemon "github.com/nsqio/nsq/nsqd"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/test/lab"
)

// TestExamples: the consumers in Go and Python print what the publisher sends, and hear of a new
// nsqd. They keep a connection that has nothing but heartbeats.
func TestExamples(t *testing.T) {
	t.Parallel()
	python, err := exec.LookPath("python3")
	if err != nil {
		testutil.SkipMissing(t, "python3")
	}
	w := newWorld(t)
	buildExample := func(name string) string {
		return lab.MustBuild(t, lab.Program{Name: name, Module: "discovery", Package: "./examples/" + name})
	}
	goConsumer, goPublisher := buildExample("consumer"), buildExample("publisher")
	c := w.cluster(3)
	first := w.nsqd("nsqd", c.TCPAddresses()...)
	mustPost(t, first.url("/topic/create?topic=orders"))

	var logs []string
	for _, command := range [][]string{{goConsumer}, {python, "../../examples/consumer.py"}} {
		name := filepath.Base(command[len(command)-1])
		mustPost(t, first.url("/channel/create?topic=orders&channel="+name)) // before the first message
		p := w.NewProcess(supervisor.Spec{
			Name: name, Path: command[0], Log: filepath.Join(w.dir, name+".log"),
			Args: append(append(command[1:], "orders", name), c.HTTPAddresses()...),
		})
		if err := p.Start(); err != nil {
			t.Fatal(err)
		}
		logs = append(logs, p.LogPath())
	}
	printed := func(lines ...string) {
		t.Helper()
		eventually(t, func(context.Context) error {
			for _, path := range logs {
				text, err := os.ReadFile(path)
				if err != nil {
					return err
				}
				for _, line := range lines {
					if !strings.Contains("\n"+string(text), "\n"+line+"\n") {
						return fmt.Errorf("%s lacks %q:\n%s", path, line, text)
					}
				}
			}
			return nil
		})
	}

	publisher := exec.Command(goPublisher, append([]string{"orders"}, c.HTTPAddresses()...)...)
	publisher.Stdin = strings.NewReader("one coffee\ntwo teas\n")
	if out, err := publisher.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	printed("one coffee", "two teas")

	options := daemon.NewOptions()
	options.TCPAddress, options.HTTPAddress, options.BroadcastAddress = "127.0.0.1:0", "127.0.0.1:0", supervisor.Loopback
	options.DataPath, options.Logger = t.TempDir(), silent{}
	options.NSQLookupdTCPAddresses = c.TCPAddresses()
	options.ClientTimeout = 2 * time.Second // after this time without an answer, nsqd closes the connection
	n, err := daemon.New(options)
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- n.Main() }()
	t.Cleanup(func() {
		n.Exit()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	topic := n.GetTopic("orders")
	for _, path := range logs {
		topic.GetChannel(strings.TrimSuffix(filepath.Base(path), ".log"))
	}
	put := func(body string) {
		t.Helper()
		if err := topic.PutMessage(daemon.NewMessage(topic.GenerateID(), []byte(body))); err != nil {
			t.Fatal(err)
		}
	}
	lost := func() (text string) {
		for _, path := range logs {
			log, err := os.ReadFile(path)
			must(t, err)
			text += string(log)
		}
		return text
	}
	for attempt := 1; ; attempt++ { // a busy machine answers late now and then; who never does loses each connection
		put(fmt.Sprint("water ", attempt))
		printed(fmt.Sprint("water ", attempt)) // so they are connected
		before := strings.Count(lost(), "closed")
		time.Sleep(3 * options.ClientTimeout) // nothing but heartbeats
		put(fmt.Sprint("bill ", attempt))
		printed(fmt.Sprint("bill ", attempt))
		if strings.Count(lost(), "closed") == before {
			break
		}
		if attempt == 5 {
			t.Fatalf("a consumer loses its connection:\n%s", lost())
		}
	}
}

// TestPythonBesideNSQLookupd: the consumer in Python asks an nsqlookupd once a second, not without a
// pause, and follows a lookupd as soon as it finds one.
func TestPythonBesideNSQLookupd(t *testing.T) {
	t.Parallel()
	python, err := exec.LookPath("python3")
	if err != nil {
		testutil.SkipMissing(t, "python3")
	}
	var plain atomic.Int64
	nsqlookupd := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		plain.Add(1)
		fmt.Fprint(w, `{"producers": []}`)
	}))
	t.Cleanup(nsqlookupd.Close)
	followed := make(chan struct{}, 100)
	lookupd := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("index") {
			followed <- struct{}{}
			<-r.Context().Done()
		}
		w.Header().Set("X-Lookupd-Index", "7")
		fmt.Fprint(w, `{"producers": []}`)
	}))
	w := newWorld(t)
	t.Cleanup(lookupd.CloseClientConnections) // the consumer has ended, or will
	p := w.NewProcess(supervisor.Spec{Name: "consumer", Path: python, Log: filepath.Join(w.dir, "consumer.log"), Args: []string{
		"../../examples/consumer.py", "orders", "c", nsqlookupd.Listener.Addr().String(), lookupd.Listener.Addr().String(),
	}})
	must(t, p.Start())
	select {
	case <-followed:
	case <-time.After(patience):
		t.Error("it does not follow the lookupd")
	}
	must(t, p.Kill())
	if n := plain.Load(); n != 1 {
		t.Errorf("it has asked the nsqlookupd %d times", n)
	}
}
