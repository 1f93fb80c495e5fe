// Package metrics builds the daemon's Prometheus registry and converts the cluster status to metrics.
package metrics

import (
	"cmp"
	"errors"
	"net/http"
	"runtime"
	"strings"

	armon "github.com/armon/go-metrics"
	armonprom "github.com/armon/go-metrics/prometheus"
	gometrics "github.com/hashicorp/go-metrics"
	gometricsprom "github.com/hashicorp/go-metrics/prometheus"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/lookupd/lookupd/cmd/internal/build"
)

// NewRegistry returns the registry of one peer, with the build information.
func NewRegistry() *prometheus.Registry {
	reg := prometheus.NewRegistry()
	info := prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "lookupd_build_info", Help: "Always 1; the labels tell the version.",
	}, []string{"version", "goversion", "revision"})
	info.WithLabelValues(build.Name(), runtime.Version(), cmp.Or(build.Revision(), "unknown")).Set(1)
	reg.MustRegister(info)
	return reg
}

// Handler serves the metrics of a peer together with those of the process: the Go runtime's, and the libraries'.
func Handler(peer *prometheus.Registry) http.Handler {
	return promhttp.HandlerFor(prometheus.Gatherers{peer, prometheus.DefaultGatherer}, promhttp.HandlerOpts{})
}

// ExportLibraries adds the metrics of Raft and memberlist to those of the process. Only main may call it, because the
// libraries have one sink for all peers in a process, and its summaries cannot follow more than one clock.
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
	_, err = gometrics.NewGlobal(cfg, sink)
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
	_, err = armon.NewGlobal(cfg, sink)
	return err
}

// Collector adapts a function to prometheus.Collector, for values that are read at scrape time.
type Collector func(Emit)

// Emit reports one sample, with labels as alternating names and values. A name that ends in _total is a counter, and
// any other is a gauge.
type Emit func(name, help string, value float64, labelAndValue ...string)

// Describe sends no descriptors, which makes the collector unchecked. Its labels are known only at scrape time.
func (Collector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (c Collector) Collect(out chan<- prometheus.Metric) {
	c(func(name, help string, value float64, labelAndValue ...string) {
		labels, kind := prometheus.Labels{}, prometheus.GaugeValue
		for i := 0; i < len(labelAndValue); i += 2 {
			labels[labelAndValue[i]] = labelAndValue[i+1]
		}
		if strings.HasSuffix(name, "_total") {
			kind = prometheus.CounterValue
		}
		out <- prometheus.MustNewConstMetric(prometheus.NewDesc(name, help, nil, labels), kind, value)
	})
}

// Bool converts b to the value of a gauge.
func Bool(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
