package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/lookupd/lookupd/registry"
)

// NewRepairCounter registers the metric of channel repairs. It returns the function that counts a repair by its last
// step.
func NewRepairCounter(reg prometheus.Registerer) func(last registry.RepairStep) {
	repairs := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "lookupd_channel_repairs_total",
		Help: "Channel repairs that this peer has ended as the leader, by result.",
	}, []string{"result"})
	results := map[registry.RepairStep]string{
		registry.RepairDone: "repaired", registry.RepairUnneeded: "unneeded", registry.RepairFailed: "failed",
	}
	// Initialize the series, or Prometheus would miss their first increase.
	for _, result := range results {
		repairs.WithLabelValues(result)
	}
	reg.MustRegister(repairs)
	return func(last registry.RepairStep) { repairs.WithLabelValues(results[last]).Inc() }
}
