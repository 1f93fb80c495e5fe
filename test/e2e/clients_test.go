package e2e_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
)

// library is a client of nsqlookupd's HTTP API, as its source says.
type library struct {
	name    string
	request string // HOST and PORT stand for the peer's
	// read returns the nsqds that the library finds in an answer. If it takes the answer
	// for that of an nsqlookupd that is down, known is false and it keeps its connections.
	read func(httpAnswer) (nsqds []string, known bool)
	// drops says that the library gives up its connections when an nsqlookupd is down.
	drops bool
}

const (
	lookupLine = "GET /lookup?topic=orders HTTP/1.1\r\nHost: HOST:PORT\r\n"
	acceptNSQ  = "Accept: application/vnd.nsq; version=1.0\r\n"
	javaSends  = "User-Agent: Java/17.0.9\r\nAccept: text/html, image/gif, image/jpeg, */*; q=0.2\r\nConnection: keep-alive\r\n"
	rubySends  = "Accept-Encoding: gzip;q=1.0,deflate;q=0.6,identity;q=0.3\r\nAccept: */*\r\nUser-Agent: Ruby\r\n"
)

var libraries = []library{
	{"go-nsq", lookupLine + "User-Agent: Go-http-client/1.1\r\n" + acceptNSQ + "Accept-Encoding: gzip\r\n", readGo, false},
	{"nsqadmin and nsqd", strings.Replace(lookupLine, "/lookup?topic=orders", "/nodes", 1) + acceptNSQ, readGo, false},
	{"pynsq", lookupLine + "Connection: close\r\n" + acceptNSQ + "Accept-Encoding: gzip\r\n", readGood, false},
	{"nsqjs", lookupLine + "Connection: keep-alive\r\n", readGood, false},
	{"JavaNSQClient", lookupLine + javaSends, readGood, false},
	{"nsq-j", lookupLine + javaSends, readGood, false},
	{"knsq", lookupLine + javaSends, readKotlin, false},
	{"nsq-ruby, consumer", strings.Replace(lookupLine, "?", "?ts=1766293200&", 1) + rubySends, readAny, false},
	{"nsq-ruby, producer", strings.Replace(lookupLine, "/lookup?topic=orders", "/nodes?ts=1766293200", 1) + rubySends, readAny, false},
	{"elixir_nsq", lookupLine + acceptNSQ + "User-Agent: hackney/1.20.1\r\n", readElixir, true},
	{"ensq", lookupLine + acceptNSQ, readGood, false},
	{"NsqSharp", lookupLine + acceptNSQ + "Connection: Keep-Alive\r\n", readGood, false},
	{"php-nsq", "GET http://HOST:PORT/lookup?topic=orders HTTP/1.1\r\nHost: HOST\r\nConnection: close\r\n", readAny, false},
	{"wk30/phpnsq", lookupLine + "Accept: */*\r\n", readAny, true},
	{"nsqphp/nsqphp", lookupLine + "accept: */*\r\nuser-agent: amphp/http-client\r\n", readAny, false},
	{"gnsq", lookupLine + "Accept: application/vnd.nsq version=1.0\r\nAccept-Encoding: identity\r\n", readGood, false},
	{"nsq-py", lookupLine + "Accept-Encoding: gzip, deflate\r\nAccept: */*\r\nConnection: keep-alive\r\n", readGood, false},
	{"tokio-nsq", "GET /lookup?topic=orders HTTP/1.1\r\naccept: application/vnd.nsq; version=1.0\r\nhost: HOST:PORT\r\n", readGood, false},
	{"asyncnsq-rs", "GET /lookup?topic=orders HTTP/1.1\r\nhost: HOST:PORT\r\ncontent-length: 0\r\n", readGood, false},
	{"libnsq", lookupLine + "Accept: */*\r\n", readGood, false},
}

// readAny minds only the body: an object without producers says that there are none.
func readAny(a httpAnswer) (nsqds []string, known bool) {
	var answer struct{ Producers []producer }
	if json.Unmarshal([]byte(a.body), &answer) != nil {
		return nil, false
	}
	for _, p := range answer.Producers {
		nsqds = append(nsqds, p.id())
	}
	return nsqds, true
}

func readGood(a httpAnswer) ([]string, bool) {
	if a.status != http.StatusOK {
		return nil, false
	}
	return readAny(a)
}

// readGo finds nothing without NSQ's header, in any case of its letters.
func readGo(a httpAnswer) ([]string, bool) {
	for name, values := range a.header {
		if strings.EqualFold(name, "X-NSQ-Content-Type") && values[0] == "nsq; version=1.0" {
			return readGood(a)
		}
	}
	return nil, a.status == http.StatusOK
}

// readElixir knows NSQ's header in one spelling only.
func readElixir(a httpAnswer) ([]string, bool) {
	if len(a.header["X-Nsq-Content-Type"]) == 0 || a.status != http.StatusOK {
		return nil, true
	}
	return readGood(a)
}

// readKotlin refuses a producer that lacks a field.
func readKotlin(a httpAnswer) ([]string, bool) {
	var answer struct{ Producers []map[string]any }
	if json.Unmarshal([]byte(a.body), &answer) != nil {
		return nil, false
	}
	for _, p := range answer.Producers {
		for _, field := range []string{"remote_address", "hostname", "broadcast_address", "tcp_port", "http_port", "version"} {
			if _, ok := p[field]; !ok {
				return nil, false
			}
		}
	}
	return readGood(a)
}

// Libraries find an nsqd, and keep their connections to it while there is no quorum.
func TestClients(t *testing.T) {
	t.Parallel()
	c := newWorld(t).cluster(3)
	p := c.Peers[0]
	fakeNSQD(t, p.TCPAddress(), "n1.example").mustCall(t, "REGISTER orders\n")
	ask := func(t *testing.T, c library) httpAnswer {
		host, port, _ := strings.Cut(p.HTTPAddress(), ":")
		answer, err := exchange(p.HTTPAddress(), strings.NewReplacer("HOST", host, "PORT", port).Replace(c.request)+"\r\n")
		if err != nil {
			t.Fatal(err)
		}
		return answer
	}
	for _, c := range libraries {
		t.Run(c.name, func(t *testing.T) {
			must(t, retryNoQuorum(within(t, patience), func() error {
				response := ask(t, c)
				if response.header.Get("X-Lookupd-Error") == "NO_QUORUM" {
					return errNoQuorum
				}
				if nsqds, _ := c.read(response); !slices.Equal(nsqds, []string{fakeID("n1.example")}) {
					return fmt.Errorf("it finds %v", nsqds)
				}
				return nil
			}))
		})
	}
	loseQuorum(t, c)
	for _, c := range libraries {
		t.Run(c.name+" without a quorum", func(t *testing.T) {
			if nsqds, known := c.read(ask(t, c)); known && !c.drops {
				t.Errorf("it keeps only its connections to %v", nsqds)
			}
		})
	}
}
