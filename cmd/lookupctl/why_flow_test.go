package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/output"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/why"
)

func TestFlowTableListsAllHostsOnlyOnRequest(t *testing.T) {
	var d why.Diagnosis
	d.Channels = []why.ChannelFlow{{Finished: 35}}
	for _, host := range []string{"a", "b", "c", "d", "e"} {
		d.Channels[0].Consumers = append(d.Channels[0].Consumers, why.ConsumerHost{Hostname: host, Finished: 7})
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

func TestFlowTableOmitsSharesThatClosedConnectionsHaveFalsified(t *testing.T) {
	consumers := []why.ConsumerHost{{Hostname: "a"}, {Hostname: "b", Finished: 30}}
	d := why.Diagnosis{Channels: []why.ChannelFlow{{Finished: 80, Consumers: consumers}}}
	row := flowTable(d, true).Rows[0]
	if got := fmt.Sprint(row[len(row)-1]); got != "a, b" {
		t.Errorf("the consumers are %q", got)
	}
}

func TestFlowTableCountsTimeoutsByDefault(t *testing.T) {
	var b strings.Builder
	out := &output.Printer{Streams: output.Streams{Out: &b}, Format: output.Plain}
	must(t, printDiagnosis(out, why.Diagnosis{Channels: []why.ChannelFlow{{TimedOut: 77}}}, true))
	if !strings.Contains(b.String(), "TIMED OUT") || !strings.Contains(b.String(), "77") {
		t.Error(&b)
	}
}
