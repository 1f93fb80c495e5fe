package discovery_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"sync"

	nsq "github.com/nsqio/go-nsq"

	"github.com/lookupd/lookupd/discovery"
	"github.com/lookupd/lookupd/discovery/discoverytest"
)

// This consumer prints messages until it is interrupted.
func ExampleConnect() {
	config := nsq.NewConfig()
	config.MaxInFlight = 1000 // This must be at least the number of nsqds.
	consumer, err := nsq.NewConsumer("orders", "billing", config)
	if err != nil {
		log.Fatal(err)
	}
	consumer.AddHandler(nsq.HandlerFunc(func(m *nsq.Message) error {
		fmt.Printf("%s\n", m.Body)
		return nil
	}))
	// This takes the place of consumer.ConnectToNSQLookupds.
	if err := discovery.Connect(consumer, "orders", "127.0.0.1:4161"); err != nil {
		log.Fatal(err)
	}

	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt)
	defer cancel()
	<-ctx.Done()
	consumer.Stop()
	<-consumer.StopChan
}

func ExampleProducer() {
	producer, err := discovery.NewProducer(nsq.NewConfig(), "127.0.0.1:4161")
	if err != nil {
		log.Fatal(err)
	}
	defer producer.Stop()

	err = producer.Publish("orders", []byte("one coffee"))
	switch {
	case err == nil:
		fmt.Println("published")
	case errors.Is(err, discovery.ErrInvalid):
		log.Print("correct the message or the credentials: ", err)
	default:
		log.Print("retry later, although the message may have arrived: ", err)
	}
}

// This publisher receives the results on another goroutine, and waits for all of them before it exits.
func ExampleProducer_PublishAsync() {
	producer, err := discovery.NewProducer(nsq.NewConfig(), "127.0.0.1:4161")
	if err != nil {
		log.Fatal(err)
	}
	defer producer.Stop()

	var pending sync.WaitGroup
	results, published := make(chan *nsq.ProducerTransaction), 0
	go func() {
		for result := range results {
			if result.Error == nil {
				published++
			} else {
				log.Printf("order %d: %v", result.Args[0], result.Error)
			}
			pending.Done()
		}
	}()
	for order := range 100 {
		pending.Add(1)
		body := fmt.Appendf(nil, "order %d", order)
		if err := producer.PublishAsync("orders", body, results, order); err != nil {
			log.Printf("order %d: %v", order, err)
			pending.Done() // There will be no result.
		}
	}
	pending.Wait()
	close(results)
	fmt.Println("published", published)
}

func ExampleProducer_NSQDs() {
	producer, err := discovery.NewProducer(nsq.NewConfig(), "127.0.0.1:4161")
	if err != nil {
		log.Fatal(err)
	}
	defer producer.Stop()

	if err := producer.Ping(); err != nil { // This waits for the list of nsqds.
		log.Print(err)
	}
	for _, nsqd := range producer.NSQDs() {
		fmt.Println(nsqd.Address, nsqd.State, nsqd.Err)
	}
}

// This publisher leaves out the nsqds of another team, prefers those in its own zone, and logs when it ejects one.
func ExampleNewProducerWith() {
	options := discovery.Options{
		PublishFilter: discovery.NSQDFilterFunc(func(n discovery.NSQD) bool {
			return !strings.HasPrefix(n.Address, "analytics-")
		}),
		Zone: "eu-1a",
	}
	producer, err := discovery.NewProducerWith(nsq.NewConfig(), options, "127.0.0.1:4161")
	if err != nil {
		log.Fatal(err)
	}
	defer producer.Stop()

	if err := producer.Publish("orders", []byte("two teas")); err != nil {
		log.Print(err)
		return
	}
	fmt.Println("published")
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
