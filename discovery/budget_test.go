package discovery_test

import (
	"bufio"
	"bytes"
	"net"
	"testing"

	nsq "github.com/nsqio/go-nsq"

	"github.com/lookupd/lookupd/discovery"
)

// BenchmarkPublish fails if one Publish of 200 bytes allocates more objects than its budget. A timer takes three.
func BenchmarkPublish(b *testing.B) {
	const budget = 12
	body := append(bytes.Repeat([]byte("m"), 199), endOfBody)
	p := newProducer(b, discovery.Options{}, newLookupd(b, nsqdThatDoesNotAllocate(b)).URL)
	publish := func() {
		if err := p.Publish("orders", body); err != nil {
			b.Fatal(err)
		}
	}
	if allocs := testing.AllocsPerRun(10_000, publish); allocs > budget {
		b.Fatalf("a Publish allocates %v objects, want at most %d", allocs, budget)
	}
	b.ReportAllocs()
	for b.Loop() {
		publish()
	}
}

// endOfBody must be the last byte of each message for nsqdThatDoesNotAllocate, and occur nowhere else in its command.
const endOfBody = 0xff

// nsqdThatDoesNotAllocate accepts one connection and acknowledges its messages. The allocations of a fakeNSQD would
// count as those of the producer.
func nsqdThatDoesNotAllocate(b *testing.B) (address string) {
	b.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = listener.Close() })
	go func() {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		in, ok := bufio.NewReader(conn), frame(nsq.FrameTypeResponse, "OK")
		if _, err = in.ReadString('\n'); err == nil { // The first command is IDENTIFY.
			_, err = readBody(in)
		}
		for err == nil {
			_, _ = conn.Write(ok) // The next read fails too.
			_, err = in.ReadSlice(endOfBody)
		}
	}()
	return listener.Addr().String()
}
