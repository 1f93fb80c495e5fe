package httpapi_test

import (
	"compress/gzip"
	"fmt"
	"io"
	"strings"
	"testing"
)

func gunzip(t *testing.T, compressed string) string {
	t.Helper()
	r, err := gzip.NewReader(strings.NewReader(compressed))
	if err != nil {
		t.Fatal(err)
	}
	plain, err := io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}
	return string(plain)
}

// serveFleet returns a peer with so many nsqds on the topic t.
func serveFleet(t *testing.T, nsqds uint64) *peer {
	t.Helper()
	p := serveOne(t)
	for i := range nsqds {
		p.producer(i+1, nsqd(fmt.Sprint("host-", i)), [2]string{"t"})
	}
	return p
}

func TestCompressedResponsesDecodeToThePlainOnes(t *testing.T) {
	t.Parallel()
	p := serveFleet(t, 40)
	for round := range uint64(2) {
		for _, target := range []string{"/lookup?topic=t", "/lookup?topic=t&wait=1s&index=0", "/nodes", "/v1/nsqds"} {
			compressed, plain := p.do("GET "+target, "Accept-Encoding: gzip"), p.do("GET "+target)
			if compressed.header.Get("Vary") != "Accept-Encoding" || len(compressed.body) > len(plain.body)/4 {
				t.Errorf("%s: %d of %d bytes, %v", target, len(compressed.body), len(plain.body), compressed.header)
			}
			if got := gunzip(t, compressed.body); got != plain.body {
				t.Errorf("%s:\n got %s\nwant %s", target, got, plain.body)
			}
		}
		// The second round shows that a change replaces the compressed copy too.
		p.producer(100+round, nsqd(fmt.Sprint("new-", round)), [2]string{"t"})
	}
}

func TestOnlyLargeResponsesAreCompressedAndOnlyOnRequest(t *testing.T) {
	t.Parallel()
	large := serveFleet(t, 40)
	for accepted, want := range map[string]string{
		"gzip":                                  "gzip",
		"br, GZIP":                              "gzip",
		"gzip;q=1.0,deflate;q=0.6,identity;q=0": "gzip",
		"gzip; q=0":                             "",
		"gzip;q=soon":                           "",
		"deflate, x-gzip-2":                     "",
		"*":                                     "",
		"":                                      "",
	} {
		a := large.do("GET /lookup?topic=t", "Accept-Encoding: "+accepted)
		if got := a.header.Get("Content-Encoding"); got != want || strings.HasPrefix(a.body, "{") != (want == "") {
			t.Errorf("Accept-Encoding %q: got %q, want %q", accepted, got, want)
		}
	}
	a := serveFleet(t, 3).do("GET /lookup?topic=t", "Accept-Encoding: gzip")
	if a.header.Get("Content-Encoding") != "" || a.header.Get("Vary") != "" || !strings.HasPrefix(a.body, "{") {
		t.Errorf("a small response has changed: %v %q", a.header, a.body)
	}
}
