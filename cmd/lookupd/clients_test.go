package main

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/secrets/secretstest"
	"github.com/lookupd/lookupd/internal/testutil"
)

func TestAllListenersRecordTheirClients(t *testing.T) {
	flags := func(name string) []string {
		authority := secretstest.NewAuthority(t)
		files := secretstest.Write(t, t.TempDir(), authority.Issue(t), secretstest.PEM(authority))
		return []string{
			"-node-name=" + name, "-peer-tls-cert=" + files.Certificate, "-peer-tls-key=" + files.Key,
			"-peer-tls-root-ca-file=" + files.Authorities,
		}
	}
	p := startOutagePeer(t, t.TempDir()+"/data", append(flags("a"), "-tcp-allow-cidr=127.0.0.1")...)
	testutil.Eventually(t, p.node.Serving)
	startOutagePeer(t, t.TempDir()+"/data", append(flags("b"), "-join="+p.node.GossipAddr())...)

	getPath(t, p.daemon, "/lookup?topic=orders")
	if response, err := http.Get("http://" + p.tcp.Addr().String() + "/lookup?topic=orders"); err == nil {
		_ = response.Body.Close()
		t.Fatal("the TCP port speaks HTTP")
	}
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}
	conn, err := dialer.Dial("tcp", p.tcp.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_, _ = io.Copy(io.Discard, conn)

	for _, want := range []string{
		`"topic":"orders","user_agent":"Go-http-client/1.1","result":"unknown_topic"`,
		`"kind":"http","address":"127.0.0.1","result":"refused","reason":"wrong_port"`,
		`"kind":"nsqd","address":"127.0.0.2","result":"refused","reason":"address_range"`,
		`"kind":"peer","address":"127.0.0.1","result":"refused","reason":"certificate"`,
	} {
		testutil.Eventually(t, func() error {
			if body, _ := getPath(t, p.daemon, "/v1/clients"); !strings.Contains(body, want) {
				return fmt.Errorf("no %s in %s", want, body)
			}
			return nil
		})
	}
}
