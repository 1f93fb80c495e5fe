package metrics

import (
	"errors"
	"strings"
	"sync"

	armon "github.com/armon/go-metrics"
	armonprom "github.com/armon/go-metrics/prometheus"
	gometrics "github.com/hashicorp/go-metrics"
	gometricsprom "github.com/hashicorp/go-metrics/prometheus"
	"github.com/prometheus/client_golang/prometheus"
)

// ExportLibraries adds the metrics of Raft and memberlist to those of the process. Only main may call it, because the
// libraries have one sink for all peers in a process.
func ExportLibraries() error {
	process := prometheus.DefaultRegisterer
	return errors.Join(registerLibraries(process), registerRaftBoltDB(process))
}

// registerLibraries exports the metrics of Raft and memberlist, which report to the global sink of go-metrics.
func registerLibraries(reg prometheus.Registerer) error {
	sink, err := gometricsprom.NewPrometheusSinkFrom(gometricsprom.PrometheusOpts{Registerer: reg})
	if err != nil {
		return err
	}
	cfg := gometrics.DefaultConfig("")
	cfg.EnableHostname, cfg.EnableRuntimeMetrics = false, false
	_, err = gometrics.NewGlobal(cfg, librarySink{sink, &samples{reg: reg}})
	return err
}

// registerRaftBoltDB exports the metrics of raft-boltdb, which still uses the older module armon/go-metrics.
func registerRaftBoltDB(reg prometheus.Registerer) error {
	sink, err := armonprom.NewPrometheusSinkFrom(armonprom.PrometheusOpts{Registerer: reg, Name: "raft_boltdb"})
	if err != nil {
		return err
	}
	cfg := armon.DefaultConfig("")
	cfg.EnableHostname, cfg.EnableRuntimeMetrics = false, false
	_, err = armon.NewGlobal(cfg, raftBoltDBSink{sink, &samples{reg: reg}})
	return err
}

// samples exports the libraries' samples as a sum and a count, without labels. The quantiles of their own sinks would
// take almost half of a small peer's heap.
type samples struct {
	reg    prometheus.Registerer
	byName sync.Map
}

// nameEscaper replaces what the libraries' own sinks replace, so that the names stay the same.
var nameEscaper = strings.NewReplacer(" ", "_", ".", "_", "=", "_", "-", "_", "/", "_")

func (s *samples) add(key []string, value float32) {
	name := strings.Join(key, "_")
	summary, found := s.byName.Load(name)
	if !found {
		escaped := nameEscaper.Replace(name)
		created := prometheus.NewSummary(prometheus.SummaryOpts{Name: escaped, Help: escaped})
		summary, _ = s.byName.LoadOrStore(name, created)
		_ = s.reg.Register(summary.(prometheus.Summary)) // This fails if another goroutine was first.
	}
	summary.(prometheus.Summary).Observe(float64(value))
}

type librarySink struct {
	gometrics.MetricSink
	samples *samples
}

func (s librarySink) AddSampleWithLabels(key []string, value float32, _ []gometrics.Label) {
	s.samples.add(key, value)
}

type raftBoltDBSink struct {
	armon.MetricSink
	samples *samples
}

func (s raftBoltDBSink) AddSampleWithLabels(key []string, value float32, _ []armon.Label) {
	s.samples.add(key, value)
}
