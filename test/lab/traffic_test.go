package lab_test

import (
	"errors"
	"io"
	"log"
	"testing"

	"github.com/nsqio/nsq/nsqd"

	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/test/lab"
)

// The consumer receives as many messages as were acknowledged, but one of them twice and another one never.
func TestTrafficReportsOneDroppedMessage(t *testing.T) {
	options := nsqd.NewOptions()
	options.TCPAddress, options.HTTPAddress = "127.0.0.1:0", "127.0.0.1:0"
	options.DataPath, options.Logger = t.TempDir(), log.New(io.Discard, "", 0)
	daemon, err := nsqd.New(options)
	must(t, err)
	exited := make(chan error, 1)
	go func() { exited <- daemon.Main() }()
	defer func() { daemon.Exit(); must(t, <-exited) }()
	topic := daemon.GetTopic("t")
	put := func(bodies ...string) (err error) {
		for _, body := range bodies {
			err = errors.Join(err, topic.PutMessage(nsqd.NewMessage(topic.GenerateID(), []byte(body))))
		}
		return err
	}
	consumer, err := lab.NewConsumer(lab.ConsumerConfig{Topic: "t", Channel: "c"})
	must(t, err)
	defer consumer.Close()
	must(t, consumer.ConnectToNSQD(daemon.RealTCPAddr().String()))

	var traffic lab.Traffic
	traffic.Publish(1000, func(bodies []string) error { return errors.Join(put(bodies[1:]...), put(bodies[1])) })
	traffic.Publish(5, func([]string) error { return io.EOF })
	must(t, put("end"))
	testutil.Eventually(t, func() error { return consumer.Expect("end") })

	want := lab.Delivery{Received: 999, Missing: 1, Duplicates: 1}
	if got := traffic.DeliveryTo(consumer); got != want {
		t.Errorf("delivery is %+v, want %+v", got, want)
	}
	if consumer.Expect(traffic.Acknowledged()...) == nil {
		t.Error("Expect overlooks the dropped message")
	}
	if errs := traffic.Errors(); len(errs) != 1 || !errors.Is(errs[0], io.EOF) {
		t.Errorf("errors are %v, want only EOF", errs)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
