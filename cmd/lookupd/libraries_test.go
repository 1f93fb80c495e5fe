package main

import (
	"bufio"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/registry"
)

// library is a client of nsqlookupd's HTTP API, as its source says.
type library struct {
	name    string
	request string // HOST and PORT stand for the peer's
	// read returns the nsqds that the library finds in a response. If it takes the response
	// for that of an nsqlookupd that is down, known is false and it keeps its connections.
	read func(response) (nsqds []string, known bool)
	// drops says that the library gives up its connections when an nsqlookupd is down.
	drops bool
}

const (
	lookupLine = "GET /lookup?topic=orders HTTP/1.1\r\nHost: HOST:PORT\r\n"
	acceptNSQ  = "Accept: application/vnd.nsq; version=1.0\r\n"
	javaSends  = "User-Agent: Java/17.0.9\r\nAccept: text/html, image/gif, image/jpeg, */*; q=0.2\r\n" +
		"Connection: keep-alive\r\n"
	rubySends = "Accept-Encoding: gzip;q=1.0,deflate;q=0.6,identity;q=0.3\r\nAccept: */*\r\nUser-Agent: Ruby\r\n"
)

var libraries = []library{
	{
		"go-nsq",
		lookupLine + "User-Agent: Go-http-client/1.1\r\n" + acceptNSQ + "Accept-Encoding: gzip\r\n",
		readGo, false,
	},
	{"nsqadmin and nsqd", strings.Replace(lookupLine, "/lookup?topic=orders", "/nodes", 1) + acceptNSQ, readGo, false},
	{"pynsq", lookupLine + "Connection: close\r\n" + acceptNSQ + "Accept-Encoding: gzip\r\n", readGood, false},
	{"nsqjs", lookupLine + "Connection: keep-alive\r\n", readGood, false},
	{"JavaNSQClient", lookupLine + javaSends, readGood, false},
	{"nsq-j", lookupLine + javaSends, readGood, false},
	{"knsq", lookupLine + javaSends, readKotlin, false},
	{"nsq-ruby, consumer", strings.Replace(lookupLine, "?", "?ts=1766293200&", 1) + rubySends, readAny, false},
	{
		"nsq-ruby, producer",
		strings.Replace(lookupLine, "/lookup?topic=orders", "/nodes?ts=1766293200", 1) + rubySends,
		readAny, false,
	},
	{"elixir_nsq", lookupLine + acceptNSQ + "User-Agent: hackney/1.20.1\r\n", readElixir, true},
	{"ensq", lookupLine + acceptNSQ, readGood, false},
	{"NsqSharp", lookupLine + acceptNSQ + "Connection: Keep-Alive\r\n", readGood, false},
	{
		"php-nsq",
		"GET http://HOST:PORT/lookup?topic=orders HTTP/1.1\r\nHost: HOST\r\nConnection: close\r\n",
		readAny, false,
	},
	{"wk30/phpnsq", lookupLine + "Accept: */*\r\n", readAny, true},
	{"nsqphp/nsqphp", lookupLine + "accept: */*\r\nuser-agent: amphp/http-client\r\n", readAny, false},
	{"gnsq", lookupLine + "Accept: application/vnd.nsq version=1.0\r\nAccept-Encoding: identity\r\n", readGood, false},
	{
		"nsq-py",
		lookupLine + "Accept-Encoding: gzip, deflate\r\nAccept: */*\r\nConnection: keep-alive\r\n",
		readGood, false,
	},
	{
		"tokio-nsq",
		"GET /lookup?topic=orders HTTP/1.1\r\naccept: application/vnd.nsq; version=1.0\r\nhost: HOST:PORT\r\n",
		readGood, false,
	},
	{"asyncnsq-rs", "GET /lookup?topic=orders HTTP/1.1\r\nhost: HOST:PORT\r\ncontent-length: 0\r\n", readGood, false},
	{"libnsq", lookupLine + "Accept: */*\r\n", readGood, false},
}

// readAny minds only the body: an object without producers says that there are none.
func readAny(a response) (nsqds []string, known bool) {
	var body struct{ Producers []registry.ProducerInfo }
	if json.Unmarshal([]byte(a.body), &body) != nil {
		return nil, false
	}
	for _, p := range body.Producers {
		nsqds = append(nsqds, string(p.ID()))
	}
	return nsqds, true
}

func readGood(a response) ([]string, bool) {
	if a.status != http.StatusOK {
		return nil, false
	}
	return readAny(a)
}

// readGo finds nothing without NSQ's header, in any case of its letters.
func readGo(a response) ([]string, bool) {
	for name, values := range a.header {
		if strings.EqualFold(name, "X-NSQ-Content-Type") && values[0] == "nsq; version=1.0" {
			return readGood(a)
		}
	}
	return nil, a.status == http.StatusOK
}

// readElixir knows NSQ's header in one spelling only.
func readElixir(a response) ([]string, bool) {
	if len(a.header["X-Nsq-Content-Type"]) == 0 || a.status != http.StatusOK {
		return nil, true
	}
	return readGood(a)
}

// readKotlin refuses a producer that lacks a field.
func readKotlin(a response) ([]string, bool) {
	var body struct{ Producers []map[string]any }
	if json.Unmarshal([]byte(a.body), &body) != nil {
		return nil, false
	}
	for _, p := range body.Producers {
		for field := range strings.FieldsSeq("remote_address hostname broadcast_address tcp_port http_port version") {
			if _, ok := p[field]; !ok {
				return nil, false
			}
		}
	}
	return readGood(a)
}

// exchange sends a library's request byte for byte. The names in the header of the response keep their spelling.
func (l library) exchange(c *testCluster, p *testPeer) response {
	c.t.Helper()
	conn, err := c.Host("consumer").Dial(c.t.Context(), net.Dialer{}, "tcp", p.name+":4161")
	if err != nil {
		c.t.Fatal(err)
	}
	defer conn.Close()
	if _, err := strings.NewReplacer("HOST", p.name, "PORT", "4161").WriteString(conn, l.request+"\r\n"); err != nil {
		c.t.Fatal(err)
	}
	var received strings.Builder
	got, err := http.ReadResponse(bufio.NewReader(io.TeeReader(conn, &received)), nil)
	if err != nil {
		c.t.Fatalf("%s: %v", l.name, err)
	}
	defer got.Body.Close()
	body, err := io.ReadAll(got.Body)
	if err != nil {
		c.t.Fatalf("%s: %v", l.name, err)
	}
	head, _, _ := strings.Cut(received.String(), "\r\n\r\n")
	header := http.Header{}
	for _, line := range strings.Split(head, "\r\n")[1:] {
		name, value, _ := strings.Cut(line, ": ")
		header[name] = append(header[name], value)
	}
	return response{got.StatusCode, header, string(body)}
}

func TestLibrariesFindAnNSQDAndKeepItWithoutAQuorum(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		conn := c.connectRaw("nsqd", c.peers[0], "REGISTER orders")
		for _, l := range libraries {
			if nsqds, _ := l.read(l.exchange(c, c.peers[0])); !slices.Equal(nsqds, []string{string(conn.id)}) {
				t.Errorf("%s finds %v", l.name, nsqds)
			}
		}
		last := c.loseQuorum()
		for _, l := range libraries {
			if nsqds, known := l.read(l.exchange(c, last)); known && !l.drops {
				t.Errorf("without a quorum, %s keeps only its connections to %v", l.name, nsqds)
			}
		}
	})
}
