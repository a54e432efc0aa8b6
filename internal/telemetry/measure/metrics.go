// Package measure defines the metrics of the daemons, and exports them for Prometheus.
//
// Only NewMetrics changes global state: it sets the default instance of go-metrics, so that the metrics
// of raft and memberlist are in the same registry.
package measure

import (
	"net/http"

	"github.com/armon/go-metrics"
	metricsprom "github.com/armon/go-metrics/prometheus"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// service is the first part of all names.
const service = "ecs"

// Metrics are the metrics of a process.
type Metrics struct {
	// Sink is where the process measures.
	Sink     *metrics.Metrics
	registry *prometheus.Registry
}

// NewMetrics returns the metrics of a program, Control or Agent, together with those of the
// Go runtime and the process. With first they also have the names of release 1.0.0:
// summaries, and the metrics of raft and memberlist. It sets go-metrics' global instance,
// because these libraries use it: call it once, from main.
func NewMetrics(program string, first bool) *Metrics {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	sinks := metrics.FanoutSink{newInstruments(service, program, registry)}
	if first {
		// No expiration: an idle counter must not disappear between scrapes.
		old, err := metricsprom.NewPrometheusSinkFrom(metricsprom.PrometheusOpts{Registerer: registry, Name: service + "_sink"})
		if err != nil {
			panic(err) // only possible if the name is registered already, and the registry is new
		}
		sinks = append(sinks, old)
	}
	m, err := metrics.NewGlobal(quiet(service), sinks)
	if err != nil {
		panic(err) // it never returns an error
	}
	return &Metrics{Sink: m, registry: registry}
}

// Handler exports the metrics to Prometheus.
func (m *Metrics) Handler() http.Handler {
	return promhttp.HandlerFor(m.registry, promhttp.HandlerOpts{Registry: m.registry, ErrorHandling: promhttp.ContinueOnError})
}

// Gatherer returns the current values.
func (m *Metrics) Gatherer() prometheus.Gatherer { return m.registry }

// Discard returns metrics that are not stored. It starts no goroutine.
func Discard() *metrics.Metrics {
	m, err := metrics.New(quiet("discard"), &metrics.BlackholeSink{})
	if err != nil {
		panic(err) // it never returns an error
	}
	return m
}

// quiet returns a configuration of go-metrics without host names in metric names and
// without its goroutine that polls the runtime.
func quiet(service string) *metrics.Config {
	c := metrics.DefaultConfig(service)
	c.EnableHostname = false
	c.EnableRuntimeMetrics = false
	return c
}
