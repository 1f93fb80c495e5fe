package discovery_test

import (
	"context"
	"fmt"
	"log"

	nsq "github.com/nsqio/go-nsq"

	"github.com/lookupd/lookupd/discovery"
	"github.com/lookupd/lookupd/discovery/discoverytest"
)

func ExampleConnect() {
	consumer, err := nsq.NewConsumer("orders", "billing", nsq.NewConfig())
	if err != nil {
		log.Fatal(err)
	}
	consumer.AddHandler(nsq.HandlerFunc(func(m *nsq.Message) error {
		fmt.Printf("%s\n", m.Body)
		return nil
	}))
	// Instead of consumer.ConnectToNSQLookupds:
	if err := discovery.Connect(consumer, "orders", "lookup1:4161", "lookup2:4161", "lookup3:4161"); err != nil {
		log.Fatal(err)
	}
	<-consumer.StopChan
}

func ExampleProducer() {
	producer, err := discovery.NewProducer(nsq.NewConfig(), "lookup1:4161", "lookup2:4161", "lookup3:4161")
	if err != nil {
		log.Fatal(err)
	}
	defer producer.Stop()
	if err := producer.Publish("orders", []byte("one coffee")); err != nil {
		log.Fatal(err)
	}
}

// A publisher in zone eu-1a prefers nsqds that were started with -topology-zone=eu-1a.
func ExampleNewProducerWith() {
	options := discovery.Options{Zone: "eu-1a"}
	producer, err := discovery.NewProducerWith(nsq.NewConfig(), options, "lookup1:4161", "lookup2:4161", "lookup3:4161")
	if err != nil {
		log.Fatal(err)
	}
	defer producer.Stop()
}

// A Watcher reports the nsqds of a topic without connecting to them.
func ExampleWatcher() {
	lookupd := discoverytest.NewServer()
	defer lookupd.Close()
	lookupd.Set("orders", "nsqd1:4150")

	watcher, err := discovery.NewWatcher("orders", discovery.Options{}, lookupd.URL)
	if err != nil {
		log.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	err = watcher.Run(ctx, func(list discovery.List) {
		for _, nsqd := range list.NSQDs {
			fmt.Println(nsqd.Address)
		}
		cancel() // This example wants only the first list.
	})
	fmt.Println(err)
	// Output:
	// nsqd1:4150
	// context canceled
}
