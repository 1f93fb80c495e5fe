package httpapi

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// Metrics holds the Prometheus metrics of a Server.
type Metrics struct {
	requests    *prometheus.HistogramVec
	staleReads  *prometheus.CounterVec
	connections prometheus.Gauge
	closedIdle  prometheus.Counter
	refused     *prometheus.CounterVec
	waiting     *prometheus.GaugeVec
	backup      prometheus.Gauge
	server      atomic.Pointer[Server] // server is nil until one uses the metrics.
}

// NewMetrics creates and registers the metrics. Those with a "listener" label share their name with the metrics of
// other listeners, so their help texts must match.
func NewMetrics(reg prometheus.Registerer) *Metrics {
	listener, registered := prometheus.Labels{"listener": "http"}, promauto.With(reg)
	m := &Metrics{
		requests: registered.NewHistogramVec(prometheus.HistogramOpts{
			Name: "lookupd_http_request_duration_seconds", Help: "HTTP requests by route and code.",
			Buckets: prometheus.ExponentialBuckets(0.0001, 2, 16), // The buckets range from 0.1 ms to 3 s.
		}, []string{"route", "code"}),
		staleReads: registered.NewCounterVec(prometheus.CounterOpts{
			Name: "lookupd_stale_reads_total", Help: "Stale answers by reason.",
		}, []string{"reason"}),
		connections: registered.NewGauge(prometheus.GaugeOpts{
			Name: "lookupd_connections", Help: "Open connections.", ConstLabels: listener,
		}),
		closedIdle: registered.NewCounter(prometheus.CounterOpts{
			Name: "lookupd_idle_connections_closed_total",
			Help: "Idle HTTP connections that were closed to make room for others.",
		}),
		refused: registered.NewCounterVec(prometheus.CounterOpts{
			Name: "lookupd_refused_total", Help: "Refused connections and requests.", ConstLabels: listener,
		}, []string{"reason"}),
		waiting: registered.NewGaugeVec(prometheus.GaugeOpts{
			Name: "lookupd_waiting_requests", Help: "HTTP requests that wait for a change, by kind.",
		}, []string{"kind"}),
		backup: registered.NewGauge(prometheus.GaugeOpts{
			Name: "lookupd_backup_timestamp_seconds",
			Help: "When a client last told this peer that it has saved a backup, 0 if none did since the start.",
		}),
	}
	registered.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "lookupd_queued_requests", Help: "Requests of consumers that wait for a connection slot or for CPU time.",
	}, m.queueLength)
	for _, kind := range []string{kindWait, kindEvents, kindWatch} {
		m.waiting.WithLabelValues(kind) // Create the series, so that it is exported as 0.
	}
	return m
}

func (m *Metrics) queueLength() float64 {
	if s := m.server.Load(); s != nil {
		forSlot, forCPU := s.front.Waiting()
		return float64(forSlot + forCPU)
	}
	return 0
}

func (m *Metrics) countRefusal(reason string) { m.refused.WithLabelValues(reason).Inc() }
