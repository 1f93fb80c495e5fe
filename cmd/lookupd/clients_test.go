package main

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/clients"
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
	p := startOutagePeer(t, t.TempDir()+"/data", append(flags("a"), "-tcp-allow-cidr=127.0.0.1", "-insecure")...)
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

func TestEachPortNamesTheNSQProgramsThatDoNotBelongThere(t *testing.T) {
	authority := secretstest.NewAuthority(t)
	server := secretstest.WriteServer(t, t.TempDir(), authority.Issue(t, secretstest.Host("localhost")))
	files := secretstest.Write(t, t.TempDir(), authority.Issue(t), secretstest.PEM(authority))
	withTLS := []string{
		"-peer-tls-cert=" + files.Certificate, "-peer-tls-key=" + files.Key,
		"-peer-tls-root-ca-file=" + files.Authorities,
		"-http-tls-cert=" + server.Certificate, "-http-tls-key=" + server.Key,
	}
	for _, flags := range [][]string{nil, withTLS} {
		p := startOutagePeer(t, t.TempDir()+"/data", flags...)
		tcpPort, httpPort, host := p.tcp.Addr().String(), p.http.Addr().String(), byte(1)
		for _, program := range []struct {
			kind             api.ClientKind
			opening, belongs string
		}{
			{api.ClientNSQD, "  V1IDENTIFY\n", tcpPort},
			{api.ClientHTTP, "GET /lookup?topic=orders HTTP/1.1\r\n\r\n", httpPort},
			{api.ClientHTTP, "GET /nodes HTTP/1.1\r\n\r\n", httpPort},
			{api.ClientConsumer, "  V2IDENTIFY\n", "an nsqd"},
		} {
			for _, port := range []string{tcpPort, httpPort, p.node.PeerAddr(), p.node.GossipAddr()} {
				if port == program.belongs {
					continue
				}
				host++
				from := net.IPv4(127, 0, 0, host)
				conn, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: from}}).Dial("tcp", port)
				if err != nil {
					t.Fatal(err)
				}
				_, _ = io.WriteString(conn, program.opening)
				_, _ = io.Copy(io.Discard, conn) // The peer records the refusal before it closes the connection.
				_ = conn.Close()
				got := slices.DeleteFunc(p.clients.Report(clients.Query{}).Clients, func(c api.Client) bool {
					return c.Address != from.String()
				})
				if len(got) != 1 || got[0].Kind != program.kind || got[0].Reason != api.ReasonWrongPort {
					t.Errorf("%q at %s, TLS %v: recorded %+v", program.opening, port, flags != nil, got)
				}
			}
		}
	}
}
