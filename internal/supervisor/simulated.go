package supervisor

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"sync"
	"time"
)

// simulated is one producer of a Load. On its two ports, it responds to what the peers, lookupctl and nsqadmin ask an
// nsqd.
type simulated struct {
	name     string
	ports    NSQPorts
	topic    string
	channels []string
	lookupds []string
}

// listen opens the producer's ports and serves them until ctx is done. wait tracks the goroutines.
func (p *simulated) listen(ctx context.Context, wait *sync.WaitGroup) error {
	tcp, err := net.Listen("tcp", Address(0))
	if err != nil {
		return err
	}
	web, err := net.Listen("tcp", Address(0))
	if err != nil {
		return errors.Join(err, tcp.Close())
	}
	p.ports.TCP, p.ports.HTTP = tcp.Addr().(*net.TCPAddr).Port, web.Addr().(*net.TCPAddr).Port
	server := &http.Server{Handler: p.routes(), ReadHeaderTimeout: loadAnswer}
	wait.Go(func() { _ = server.Serve(web) }) // It returns ErrServerClosed.
	wait.Go(func() {
		for {
			conn, err := tcp.Accept()
			if err != nil {
				return
			}
			wait.Go(func() { acceptIdentify(ctx, conn) })
		}
	})
	wait.Go(func() {
		<-ctx.Done()
		_, _ = server.Close(), tcp.Close()
	})
	return nil
}

func (p *simulated) routes() http.Handler {
	type object = map[string]any
	latency := object{"count": 0} // nsqadmin requires this field.
	var channels []object
	for _, name := range p.channels {
		channels = append(channels, object{
			"channel_name": name, "depth": 0, "in_flight_count": 0, "deferred_count": 0,
			"e2e_processing_latency": latency,
		})
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /ping", func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "OK") })
	for path, document := range map[string]any{
		"/info": object{
			"broadcast_address": Loopback, "hostname": p.name, "version": loadVersion,
			"tcp_port": p.ports.TCP, "http_port": p.ports.HTTP,
		},
		"/config/nsqlookupd_tcp_addresses": p.lookupds,
		"/stats": object{
			"version": loadVersion, "health": "OK", "start_time": time.Now().Unix(),
			"topics": []object{{
				"topic_name": p.topic, "depth": 0, "message_count": 0, "channels": channels,
				"e2e_processing_latency": latency,
			}},
		},
	} {
		mux.HandleFunc("GET "+path, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("X-NSQ-Content-Type", "nsq; version=1.0")
			_ = json.NewEncoder(w).Encode(document)
		})
	}
	return mux
}

// acceptIdentify responds to the IDENTIFY with which lookupctl probes an nsqd's TCP port, and ignores all else.
func acceptIdentify(ctx context.Context, conn net.Conn) {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	_ = conn.SetDeadline(time.Now().Add(loadAnswer))
	const ok = "\x00\x00\x00\x06" + "\x00\x00\x00\x00" + "OK" // These are the size, the frame type and the data.
	if _, err := io.WriteString(conn, ok); err == nil {
		_, _ = io.Copy(io.Discard, conn) // Closing with unread data would reset the connection.
	}
}
