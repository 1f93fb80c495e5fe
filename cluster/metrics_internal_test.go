package cluster

import (
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/lookupd/lookupd/registry"
)

func TestCommandsAreCounted(t *testing.T) {
	reg := prometheus.NewRegistry()
	m := NewMetrics(reg)
	create, deletion := registry.CreateTopic{Topic: "t"}, registry.DeleteChannel{Topic: "t", Channel: "c"}
	m.batchDone([]registry.Command{create, create, deletion},
		[]registry.Result{registry.ResultChanged, registry.ResultUnchanged, registry.ResultChannelNotFound}, time.Millisecond)
	m.batchDone([]registry.Command{create}, nil, time.Millisecond)
	m.batchStopped([]registry.Command{deletion, deletion})
	m.count([]registry.Command{create}, "refused")
	m.count([]registry.Command{registry.UnlessDeleted{Command: registry.Register{}}}, "unavailable")
	want := map[string]float64{
		"lookupd_commands_total register unavailable":       1,
		"lookupd_commands_total create_topic committed":     1,
		"lookupd_commands_total create_topic unchanged":     1,
		"lookupd_commands_total create_topic refused":       1,
		"lookupd_commands_total create_topic unavailable":   1,
		"lookupd_commands_total delete_channel refused":     1,
		"lookupd_commands_total delete_channel unavailable": 2,
		"lookupd_batches_total committed":                   1,
		"lookupd_batches_total stopped":                     2,
	}
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]float64{}
	for _, f := range families {
		if f.GetName() != "lookupd_commands_total" && f.GetName() != "lookupd_batches_total" {
			continue
		}
		for _, metric := range f.GetMetric() {
			name := f.GetName()
			for _, label := range metric.GetLabel() {
				name = fmt.Sprintf("%s %s", name, label.GetValue())
			}
			if n := metric.GetCounter().GetValue(); n > 0 {
				got[name] = n
			}
		}
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}
