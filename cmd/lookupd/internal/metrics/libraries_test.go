package metrics

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

func TestSamplesOfLibrariesHaveOnlyASumAndACount(t *testing.T) {
	reg := prometheus.NewRegistry()
	sink := librarySink{samples: &samples{reg: reg}}
	for _, value := range []float32{1, 2} {
		sink.AddSampleWithLabels([]string{"raft", "rpc", "pre-vote"}, value, nil)
	}
	families, err := reg.Gather()
	if err != nil || len(families) != 1 || families[0].GetName() != "raft_rpc_pre_vote" {
		t.Fatalf("got %v, %v", families, err)
	}
	summary := families[0].GetMetric()[0].GetSummary()
	if summary.GetSampleSum() != 3 || summary.GetSampleCount() != 2 || len(summary.GetQuantile()) > 0 {
		t.Errorf("got %v", summary)
	}
}
