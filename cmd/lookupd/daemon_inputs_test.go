package main

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	v1 "github.com/lookupd/lookupd/internal/v1"

	"github.com/lookupd/lookupd/internal/testutil"
)

const patience = 60 * time.Second

// v1Conn speaks the V1 protocol, as an nsqd does.
type v1Conn struct{ *v1.Conn }

func dialV1(d *daemon, local net.Addr) (v1Conn, error) {
	dialer := net.Dialer{LocalAddr: local, Timeout: patience}
	conn, err := dialer.Dial("tcp", d.tcp.Addr().String())
	return v1Conn{v1.New(conn, patience)}, err
}

// declare identifies and sends lines, which must be answered OK.
func (c v1Conn) declare(host, hostname string, lines ...string) error {
	if err := c.Identify(host, hostname, "1.3.0", 4150, 4151); err != nil {
		return err
	}
	for _, line := range lines {
		response, err := c.Call(line + "\n")
		for deadline := time.Now().Add(patience); strings.HasPrefix(response, "E_UNAVAILABLE") &&
			time.Now().Before(deadline); {
			response, err = c.Call(line + "\n") // The commit is still in progress, so retry.
		}
		if err != nil || response != "OK" {
			return fmt.Errorf("%s: %q, %w", line, response, err)
		}
	}
	return nil
}

// nsqd dials, identifies and sends lines.
func nsqd(t *testing.T, d *daemon, host, hostname string, lines ...string) v1Conn {
	t.Helper()
	c, err := dialV1(d, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	if err := c.declare(host, hostname, lines...); err != nil {
		t.Fatal(err)
	}
	return c
}

func TestDaemonSurvivesBadInput(t *testing.T) {
	t.Parallel()
	d, err := startDaemon(t, loopbackOptions(t, t.TempDir()+"/data"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := d.stop(); err != nil {
			t.Error(err)
		}
	})
	testutil.Eventually(t, func() error { return d.node.Ready() })
	for name, test := range map[string]func(*testing.T, *daemon){
		"T13 markup is escaped everywhere":          markup,
		"T27 names are no file names":               oddNames,
		"T30 UNREGISTER of the unknown":             unregisterUnknown,
		"T34 one producer on 1,000 connections":     manyConnections,
		"T35 reconnect from the same port, at once": samePort,
	} {
		t.Run(name, func(t *testing.T) { test(t, d) })
	}
}

func getPath(t *testing.T, d *daemon, path string) (body string, status int) {
	t.Helper()
	return get(t, "http://"+d.http.Addr().String()+path)
}

func markup(t *testing.T, d *daemon) {
	const script = "<script>alert(1)</script>"
	nsqd(t, d, "<i>", script, "REGISTER marked")
	for path, shown := range map[string]bool{
		"/lookup?topic=marked": true, "/nodes": true, "/debug": true, "/v1/producers": false, "/v1/status": false,
		"/metrics": false, "/topics": false,
		"/lookup?topic=" + url.QueryEscape(script): false, "/" + url.PathEscape(script): false,
	} {
		body, _ := getPath(t, d, path)
		if strings.Contains(body, "<script") || strings.Contains(body, "<i>") {
			t.Errorf("%s: %s", path, body)
		}
		if shown && !strings.Contains(body, `\u003cscript\u003e`) {
			t.Errorf("%s does not show the hostname: %s", path, body)
		}
	}
}

func oddNames(t *testing.T, d *daemon) {
	base := filepath.Dir(d.cfg.DataPath)
	before := paths(t, base)
	nsqd(t, d, "odd", "odd", "REGISTER .. ..", "REGISTER . .", "REGISTER - -", "REGISTER a#ephemeral")
	for _, topic := range []string{"..", ".", "-", "a%23ephemeral"} {
		if body, status := getPath(t, d, "/lookup?topic="+topic); status != http.StatusOK ||
			!strings.Contains(body, `"odd"`) {
			t.Errorf("%s: %d %s", topic, status, body)
		}
	}
	if after := paths(t, base); !slices.Equal(after, before) {
		t.Errorf("files before: %q, after: %q", before, after)
	}
}

// paths lists the files under base without Raft's snapshots, which the peer takes on a timer.
func paths(t *testing.T, base string) (found []string) {
	t.Helper()
	snapshot := regexp.MustCompile(`/raft/snapshots/\d+-\d+-\d+(\.tmp)?$`)
	err := filepath.WalkDir(base, func(path string, _ fs.DirEntry, err error) error {
		if snapshot.MatchString(path) {
			return fs.SkipDir
		}
		found = append(found, path)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

func unregisterUnknown(t *testing.T, d *daemon) {
	nsqd(t, d, "unknown", "unknown", "UNREGISTER never", "UNREGISTER never c", "REGISTER known",
		"UNREGISTER known never", "PING")
	if body, status := getPath(t, d, "/lookup?topic=never"); status != http.StatusNotFound {
		t.Errorf("UNREGISTER made a topic: %d %s", status, body)
	}
	if body, status := getPath(t, d, "/lookup?topic=known"); status != http.StatusOK ||
		!strings.Contains(body, `"channels":[],"producers":[{`) {
		t.Errorf("%d %s", status, body)
	}
}

// manyConnections checks that all connections with the same identity form one producer.
func manyConnections(t *testing.T, d *daemon) {
	const clients, each = 10, 100
	open := func() int { return d.tcp.Stats().Connections }
	testutil.Eventually(t, func() error {
		if n := open(); n > 0 {
			return fmt.Errorf("%d connections of earlier cases", n)
		}
		return nil
	})
	var dialling sync.WaitGroup
	all := make([]v1Conn, clients*each)
	for i := range clients {
		dialling.Go(func() {
			for j := range each {
				c, err := dialV1(d, &net.TCPAddr{IP: net.IPv4(127, 0, 1, byte(i))})
				if err != nil {
					t.Error(err)
					return
				}
				all[i*each+j] = c
				if err := c.Identify("same", "same", "1.3.0", 4150, 4151); err != nil {
					t.Error(err)
				}
			}
		})
	}
	dialling.Wait()
	for _, c := range all {
		if c.Conn == nil {
			continue
		}
		defer c.Close()
		if response, err := c.Call("REGISTER same\n"); err != nil || response != "OK" {
			t.Fatalf("REGISTER: %q %v", response, err)
		}
	}
	for _, path := range []string{"/lookup?topic=same", "/nodes"} {
		if body, _ := getPath(t, d, path); strings.Count(body, `"broadcast_address":"same"`) != 1 {
			t.Errorf("%s: %s", path, body)
		}
	}
}

// samePort reconnects an nsqd from the same source port before the end of its old session is committed.
func samePort(t *testing.T, d *daemon) {
	const rounds = 20
	shown := func() error {
		if body, status := getPath(t, d, "/lookup?topic=again"); status != http.StatusOK ||
			!strings.Contains(body, `"broadcast_address":"again"`) {
			return fmt.Errorf("%d %s", status, body)
		}
		return nil
	}
	c := nsqd(t, d, "again", "again", "REGISTER again")
	for round := 0; round < rounds; round++ {
		local := c.LocalAddr()
		// A reset frees the port at once.
		if err := errors.Join(c.Conn.Conn.(*net.TCPConn).SetLinger(0), c.Close()); err != nil {
			t.Fatal(err)
		}
		var err error
		if c, err = dialV1(d, local); errors.Is(err, syscall.EADDRINUSE) { // Another process has taken the port.
			c, round = nsqd(t, d, "again", "again"), round-1
			continue
		} else if err != nil {
			t.Fatal(err)
		}
		if err := c.declare("again", "again", "REGISTER again"); err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
		if err := shown(); err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
	}
	defer c.Close()
	// The end of a session is committed within a second.
	for until := time.Now().Add(1500 * time.Millisecond); time.Now().Before(until); time.Sleep(10 * time.Millisecond) {
		if err := shown(); err != nil {
			t.Fatal(err)
		}
	}
}
