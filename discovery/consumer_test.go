package discovery_test

import (
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/discovery"
	"github.com/lookupd/lookupd/discovery/discoverytest"
	nsq "github.com/nsqio/go-nsq"
)

// TestStopWhileConnecting: a consumer that is stopped while it connects to a new nsqd asks it for no
// messages. go-nsq would panic at the first, as its channel to the handlers is closed.
func TestStopWhileConnecting(t *testing.T) {
	nsqd, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer nsqd.Close()
	connecting, stopped, ended := make(chan struct{}), make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		conn, err := nsqd.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		if _, err := io.ReadFull(conn, make([]byte, len("  V2IDENTIFY\n"))); err != nil {
			t.Error(err)
		}
		close(connecting)
		<-stopped
		_, _ = conn.Write(frame(nsq.FrameTypeResponse, "OK"))
		_ = conn.SetDeadline(time.Now().Add(300 * time.Millisecond)) // go-nsq leaves a connection that failed to the garbage collector
		if said, _ := io.ReadAll(conn); strings.Contains(string(said), "RDY") {
			t.Errorf("a stopped consumer asks for messages: %q", said)
		}
	}()
	lookupd := lookupdThatKnows(t, nsqd)

	config := nsq.NewConfig()
	// With a slow log, the message comes before go-nsq has finished connecting.
	config.Logger = slog.New(slog.NewTextHandler(slowLog{}, &slog.HandlerOptions{Level: slog.LevelDebug}))
	consumer, err := nsq.NewConsumer("orders", "c", config)
	if err != nil {
		t.Fatal(err)
	}
	consumer.AddHandler(nsq.HandlerFunc(func(m *nsq.Message) error {
		t.Errorf("a stopped consumer handles %q", m.Body)
		return nil
	}))
	if err := discovery.Connect(consumer, "orders", markedAddress(lookupd)); err != nil {
		t.Fatal(err)
	}
	<-connecting
	consumer.Stop()
	<-consumer.StopChan
	time.Sleep(100 * time.Millisecond) // the answer of an nsqd never comes in the same instant
	close(stopped)
	<-ended
}

// TestReconnects: a consumer comes back to an nsqd that has closed its connection, also while the
// lookups have it all the time and go-nsq itself does not find it.
func TestReconnects(t *testing.T) {
	t.Parallel()
	nsqd, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	config := nsq.NewConfig()
	config.Logger = nil
	consumer, err := nsq.NewConsumer("orders", "c", config)
	if err != nil {
		t.Fatal(err)
	}
	consumer.AddHandler(nsq.HandlerFunc(func(*nsq.Message) error { return nil }))
	if err := discovery.Connect(consumer, "orders", markedAddress(lookupdThatKnows(t, nsqd))); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		conn, err := nsqd.Accept()
		if err != nil {
			t.Fatal(err)
		}
		_, _ = conn.Write(frame(nsq.FrameTypeResponse, "OK")) // to IDENTIFY
		for received := ""; !strings.Contains(received, "SUB orders c"); {
			buffer := make([]byte, 4096)
			n, err := conn.Read(buffer)
			if err != nil {
				t.Fatal(err)
			}
			received += string(buffer[:n])
		}
		if err := conn.Close(); err != nil {
			t.Error(err)
		}
	}
	if err := nsqd.Close(); err != nil {
		t.Error(err)
	}
	consumer.Stop()
	<-consumer.StopChan
}

// lookupdThatKnows answers lookups with an nsqd, but not go-nsq's own polls.
func lookupdThatKnows(t *testing.T, nsqd net.Listener) *httptest.Server {
	t.Helper()
	known := discoverytest.NewServer()
	known.Set("orders", nsqd.Addr().String())
	lookupd := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isPollOfGoNSQ(r) {
			fmt.Fprint(w, `{"producers": []}`)
			return
		}
		known.Config.Handler.ServeHTTP(w, r)
	}))
	t.Cleanup(known.Close)
	t.Cleanup(lookupd.Close)
	return lookupd
}

// markedAddress returns an address whose index parameter only go-nsq keeps in its polls.
func markedAddress(lookupd *httptest.Server) string { return lookupd.URL + "/?index=go-nsq" }

func isPollOfGoNSQ(r *http.Request) bool { return r.URL.Query().Get("index") == "go-nsq" }

// slowLog needs a moment for each line.
type slowLog struct{}

func (slowLog) Write(line []byte) (int, error) {
	time.Sleep(20 * time.Millisecond)
	return len(line), nil
}

// frame is what nsqd sends.
func frame(kind int32, content string) []byte {
	b := binary.BigEndian.AppendUint32(nil, uint32(4+len(content)))
	b = binary.BigEndian.AppendUint32(b, uint32(kind))
	return append(b, content...)
}
