package main

import (
	"fmt"
	"testing"

	"github.com/lookupd/lookupd/internal/health"
)

func TestFlowTableListsAllHostsOnlyOnRequest(t *testing.T) {
	var d health.Diagnosis
	d.Channels = make([]health.ChannelFlow, 1)
	for _, host := range []string{"a", "b", "c", "d", "e"} {
		d.Channels[0].Consumers = append(d.Channels[0].Consumers, health.ConsumerHost{Hostname: host, Finished: 7})
	}
	for allHosts, want := range map[bool]string{
		false: "a finished 7, b finished 7, c finished 7, 2 more",
		true:  "a finished 7, b finished 7, c finished 7, d finished 7, e finished 7",
	} {
		row := flowTable(d, allHosts).Rows[0]
		if got := fmt.Sprint(row[len(row)-1]); got != want {
			t.Errorf("allHosts=%t: the consumers are %q, want %q", allHosts, got, want)
		}
	}
}
