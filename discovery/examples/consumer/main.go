// Command consumer prints the messages of an NSQ topic:
//
//	go run github.com/lookupd/lookupd/discovery/examples/consumer@latest TOPIC CHANNEL LOOKUPD...
//
// LOOKUPD is the HTTP address of a lookupd peer, for instance 127.0.0.1:4161.
package main

import (
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"

	nsq "github.com/nsqio/go-nsq"

	"github.com/lookupd/lookupd/discovery"
)

func main() {
	if len(os.Args) < 4 {
		log.Fatal("usage: consumer TOPIC CHANNEL LOOKUPD...")
	}
	topic, channel, lookupds := os.Args[1], os.Args[2], os.Args[3:]
	config := nsq.NewConfig()
	config.MaxInFlight = 1000 // This must be at least the number of nsqds, or they take turns and messages wait.
	consumer, err := nsq.NewConsumer(topic, channel, config)
	if err != nil {
		log.Fatal(err)
	}
	consumer.AddHandler(nsq.HandlerFunc(func(m *nsq.Message) error {
		_, err := fmt.Printf("%s\n", m.Body)
		return err // After an error, nsqd sends the message again.
	}))
	if err := discovery.Connect(consumer, topic, lookupds...); err != nil {
		log.Fatal(err)
	}
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, os.Interrupt, syscall.SIGTERM)
	<-stop
	consumer.Stop()
	<-consumer.StopChan
}
