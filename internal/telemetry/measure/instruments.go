package measure

import (
	"cmp"
	"strings"

	"github.com/armon/go-metrics"
	"github.com/prometheus/client_golang/prometheus"
)

// instruments is a sink of go-metrics that stores the metrics of Definitions. It ignores
// all others, which are those of libraries.
type instruments struct {
	service string
	byKey   map[string]instrument
}

// instrument stores the values of one metric.
type instrument struct {
	of  Definition
	add func(labels []string, value float64)
}

// newInstruments registers the metrics of a program that are measured where something
// happens.
func newInstruments(service, program string, registry prometheus.Registerer) *instruments {
	s := &instruments{service: service, byKey: make(map[string]instrument)}
	for _, d := range Definitions() {
		if d.key != "" && (d.Program == "" || d.Program == program) {
			s.byKey[d.key] = d.register(registry)
		}
	}
	return s
}

func (d Definition) register(registry prometheus.Registerer) instrument {
	i := instrument{of: d}
	var stored prometheus.Collector
	switch d.Kind {
	case Counter:
		v := prometheus.NewCounterVec(prometheus.CounterOpts{Name: d.Name, Help: d.Help}, d.Labels)
		i.add = func(labels []string, value float64) { v.WithLabelValues(labels...).Add(value) }
		stored = v
	case Gauge:
		v := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: d.Name, Help: d.Help}, d.Labels)
		i.add = func(labels []string, value float64) { v.WithLabelValues(labels...).Set(value) }
		stored = v
	case Histogram:
		v := prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: d.Name, Help: d.Help, Buckets: d.buckets}, d.Labels)
		i.add = func(labels []string, value float64) { v.WithLabelValues(labels...).Observe(value) }
		stored = v
	}
	registry.MustRegister(stored)
	if len(d.Labels) == 0 && d.Kind == Counter {
		i.add(nil, 0) // so that its first increase is visible
	}
	return i
}

func (s *instruments) store(key []string, value float32, labels []metrics.Label) {
	if len(key) < 2 || key[0] != s.service {
		return
	}
	i, known := s.byKey[strings.Join(key[1:], ".")]
	if !known {
		return
	}
	values := make([]string, len(i.of.Labels))
	for at, name := range i.of.Labels {
		for _, l := range labels {
			if l.Name == name {
				values[at] = l.Value
			}
		}
	}
	scale := cmp.Or(i.of.scale, 1)
	i.add(values, float64(value)*scale)
}

// SetGauge implements metrics.MetricSink.
func (s *instruments) SetGauge(key []string, value float32) { s.store(key, value, nil) }

// SetGaugeWithLabels implements metrics.MetricSink.
func (s *instruments) SetGaugeWithLabels(key []string, value float32, labels []metrics.Label) {
	s.store(key, value, labels)
}

// EmitKey implements metrics.MetricSink. Nothing uses it.
func (s *instruments) EmitKey([]string, float32) {}

// IncrCounter implements metrics.MetricSink.
func (s *instruments) IncrCounter(key []string, value float32) { s.store(key, value, nil) }

// IncrCounterWithLabels implements metrics.MetricSink.
func (s *instruments) IncrCounterWithLabels(key []string, value float32, labels []metrics.Label) {
	s.store(key, value, labels)
}

// AddSample implements metrics.MetricSink.
func (s *instruments) AddSample(key []string, value float32) { s.store(key, value, nil) }

// AddSampleWithLabels implements metrics.MetricSink.
func (s *instruments) AddSampleWithLabels(key []string, value float32, labels []metrics.Label) {
	s.store(key, value, labels)
}
