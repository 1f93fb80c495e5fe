// Package metrics builds the daemon's Prometheus registry and converts the cluster status to metrics.
package metrics

import (
	"cmp"
	"net/http"
	"runtime"
	"strings"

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
