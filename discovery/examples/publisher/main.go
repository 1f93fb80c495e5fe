// Command publisher publishes each line of its input to an NSQ topic:
//
//	echo hello | go run github.com/lookupd/lookupd/discovery/examples/publisher@latest TOPIC LOOKUPD...
//
// LOOKUPD is the HTTP address of a lookupd peer, for instance 127.0.0.1:4161. The publisher spreads the lines over
// all nsqds that lookupd lists. It skips empty lines, because NSQ has no empty messages.
package main

import (
	"bufio"
	"log"
	"os"

	nsq "github.com/nsqio/go-nsq"

	"github.com/lookupd/lookupd/discovery"
)

const maxLineSize = 1 << 20 // This is nsqd's default for -max-msg-size.

func main() {
	if len(os.Args) < 3 {
		log.Fatal("usage: publisher TOPIC LOOKUPD...")
	}
	if err := run(os.Args[1], os.Args[2:]); err != nil {
		log.Fatal(err)
	}
}

func run(topic string, lookupds []string) error {
	producer, err := discovery.NewProducer(nsq.NewConfig(), lookupds...)
	if err != nil {
		return err
	}
	defer producer.Stop()

	lines := bufio.NewScanner(os.Stdin)
	lines.Buffer(nil, maxLineSize)
	for lines.Scan() {
		if len(lines.Bytes()) == 0 {
			continue
		}
		if err := producer.Publish(topic, lines.Bytes()); err != nil {
			return err
		}
	}
	return lines.Err()
}
