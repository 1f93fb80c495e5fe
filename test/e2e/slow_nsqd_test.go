package e2e_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"testing"

	"github.com/lookupd/lookupd/discovery"
	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/test/lab"
)

// nsqd syncs its metadata for each pause and each channel, one at a time. The leader must nevertheless pause all topics
// before lookups return the nsqd, or the consumer of the first channel takes the waiting messages.
func TestRepairOnASlowDisk(t *testing.T) {
	const topicCount = 300
	strace, err := exec.LookPath("strace")
	if err != nil {
		testutil.SkipMissing(t, "strace")
	}
	w := newWorld(t)
	c := w.repairingCluster(lab.ClusterConfig{Peers: 3})
	config := supervisor.NSQDConfig{Name: "nsqd", Path: binaries.nsqd, Dir: w.dir}
	d, err := lab.NewNSQD(w.Group, config)
	must(t, err)
	w.start(d)
	channels := repairedChannels[:2]
	var topics []string
	for i := range topicCount {
		topic := fmt.Sprint("orders", i)
		topics = append(topics, topic)
		publishBacklogTo(t, d, topic)
		mustPost(t, c.Peers[0].URL("/channel/create?topic="+topic+"&channel="+channels[0]+"&also="+channels[1]))
	}
	must(t, d.Stop(patience))
	for _, topic := range topics {
		consumer := newConsumer(t, lab.ConsumerConfig{Topic: topic, Channel: channels[0]})
		must(t, discovery.Connect(consumer.Consumer, topic, c.HTTPAddresses()...))
		defer consumer.Stop() // Each takes 100 ms to disconnect, so they must not wait for each other.
	}

	// With -D, the nsqd keeps the process ID. With --seccomp-bpf, its other system calls keep their speed.
	config.Lookupds, config.Wrap = c.TCPAddresses(), []string{
		strace, "-D", "-f", "--seccomp-bpf", "-qq", "-o", os.DevNull,
		"-e", "trace=fsync", "-e", "signal=none", "-e", "inject=fsync:delay_exit=5000",
	}
	d, err = lab.NewNSQD(w.Group, config)
	must(t, err)
	w.start(d)
	var stats map[string]nsqstats.Topic
	eventually(t, func(ctx context.Context) (err error) {
		stats, err = d.Topics(ctx)
		if err != nil {
			return err
		}
		for _, name := range topics {
			if topic := stats[name]; topic.Paused || topic.Depth > 0 || len(topic.Channels) != len(channels) {
				return fmt.Errorf("topic %s has not been repaired: %+v", name, topic)
			}
		}
		return nil
	})
	isComplete := func(topic string) bool {
		lacks := func(c nsqstats.Channel) bool { return c.Messages < backlogSize }
		return !slices.ContainsFunc(stats[topic].Channels, lacks)
	}
	lossy := slices.DeleteFunc(topics, isComplete)
	for _, topic := range lossy { // This request returns once nsqd has copied the last message to all channels.
		must(t, d.Post(t.Context(), "/topic/pause?topic="+topic, ""))
	}
	stats, err = d.Topics(t.Context())
	must(t, err)
	if lossy := slices.DeleteFunc(lossy, isComplete); len(lossy) > 0 {
		overBudget(t, "a channel lacks messages in %d of %d topics", len(lossy), topicCount)
	}
}
