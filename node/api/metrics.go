package api

import (
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/p2pnode/p2pnode/node"
)

// metrics holds what /metrics serves: the node's metrics, the API's, and the process-wide ones that libp2p and the Go
// runtime register.
type metrics struct {
	registry *prometheus.Registry
	node     nodeCollector
	requests *prometheus.CounterVec
	duration *prometheus.HistogramVec
	streams  prometheus.Gauge
	gaps     prometheus.Counter
}

func newMetrics(n *node.Node) *metrics {
	m := &metrics{
		registry: prometheus.NewRegistry(),
		node:     n.Metrics,
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "p2pnode_api_requests_total", Help: "API requests handled.",
		}, []string{"route", "method", "code"}),
		duration: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "p2pnode_api_request_duration_seconds", Help: "Time from the start of an API request to the end of its response.",
			Buckets: []float64{.001, .005, .02, .1, .5, 2, 10}, // a local request takes under 1 ms; one that waits takes seconds
		}, []string{"route", "method"}),
		streams: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "p2pnode_api_streams", Help: "Open API event streams.",
		}),
		gaps: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "p2pnode_api_stream_gaps_total", Help: "Times that the client of an event stream missed events.",
		}),
	}
	m.registry.MustRegister(m.requests, m.duration, m.streams, m.gaps, &m.node)
	return m
}

// observe records one request. The route and method labels come from the matched pattern, not from the request, so that
// clients cannot create new label values.
func (m *metrics) observe(r *http.Request, status int, took time.Duration) {
	route, method := "none", "other"
	if r.Pattern != "" {
		method, route, _ = strings.Cut(r.Pattern, " ")
	}
	if status == 0 {
		status = http.StatusOK
	}
	m.requests.WithLabelValues(route, method, strconv.Itoa(status)).Inc()
	m.duration.WithLabelValues(route, method).Observe(took.Seconds())
}

// maxScrapes is the maximum number of concurrent /metrics requests at Config.Probes, each of which copies all metrics.
// Further requests get a 503. A guess: enough for two scrapers and a person.
const maxScrapes = 4

// handler serves GET /metrics. most limits the number of concurrent requests; 0 means no limit.
func (m *metrics) handler(log *slog.Logger, most int) http.Handler {
	all := prometheus.Gatherers{m.registry, prometheus.DefaultGatherer}
	return promhttp.HandlerFor(all, promhttp.HandlerOpts{
		ErrorLog:            promLogger{log},
		ErrorHandling:       promhttp.ContinueOnError,
		MaxRequestsInFlight: most,
	})
}

// promLogger passes promhttp's errors to a slog.Logger.
type promLogger struct{ log *slog.Logger }

// Println implements promhttp.Logger.
func (l promLogger) Println(v ...any) { l.log.Warn("metrics: " + fmt.Sprint(v...)) }

// nodeCollector converts node.Metrics to Prometheus metrics on each scrape. It is an unchecked collector, because the
// node decides which metrics exist.
type nodeCollector func() []node.Metric

// Describe implements prometheus.Collector.
func (c nodeCollector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (c nodeCollector) Collect(out chan<- prometheus.Metric) {
	for _, m := range c() {
		out <- constMetric(m)
	}
}

func constMetric(m node.Metric) prometheus.Metric {
	names := make([]string, 0, len(m.Labels))
	for name := range m.Labels {
		names = append(names, name)
	}
	slices.Sort(names)
	values := make([]string, len(names))
	for i, name := range names {
		values[i] = m.Labels[name]
	}
	kind := prometheus.GaugeValue
	if m.Kind == node.Counter {
		kind = prometheus.CounterValue
	}
	desc := prometheus.NewDesc(m.Name, m.Help, names, nil)
	metric, err := prometheus.NewConstMetric(desc, kind, m.Value, values...)
	if err != nil {
		return prometheus.NewInvalidMetric(desc, err)
	}
	return metric
}
