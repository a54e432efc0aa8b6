package signalfx

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	dto "github.com/prometheus/client_model/go"

	"ecs/internal/lazy"
)

// Limits of https://developers.signalfx.com/metrics/data_ingest_overview.html. The number of
// datapoints in a request is that of the vendor's own client.
const (
	maxName       = 256
	maxDimension  = 128
	maxValue      = 256
	maxDimensions = 36
	maxBatch      = 1000
)

// The types of datapoints, as the names of their lists in a request.
const (
	gauge      = "gauge"
	cumulative = "cumulative_counter"
)

type datapoint struct {
	kind string

	Metric     string            `json:"metric"`
	Value      float64           `json:"value"`
	Dimensions map[string]string `json:"dimensions,omitempty"`
	Timestamp  int64             `json:"timestamp"` // Unix milliseconds
}

// datapoints converts metrics. It returns how many of them the service would refuse.
func datapoints(families []*dto.MetricFamily, common map[string]string, at int64) (points []datapoint, unfit int) {
	for _, f := range families {
		for _, m := range f.GetMetric() {
			own := dimensions(common, m.GetLabel())
			add := func(kind, suffix string, value float64, more ...string) {
				p := datapoint{kind: kind, Metric: f.GetName() + suffix, Value: value, Dimensions: own, Timestamp: at}
				if len(more) == 2 {
					p.Dimensions = maps.Clone(own)
					p.Dimensions[more[0]] = more[1]
				}
				switch {
				case math.IsNaN(value) || math.IsInf(value, 0): // such as a quantile of nothing
				case len(p.Metric) > maxName || len(p.Dimensions) > maxDimensions:
					unfit++
				default:
					points = append(points, p)
				}
			}
			convert(f.GetType(), m, add)
		}
	}
	return points, unfit
}

// convert calls add for each value of a metric.
func convert(kind dto.MetricType, m *dto.Metric, add func(kind, suffix string, value float64, dimension ...string)) {
	switch kind {
	case dto.MetricType_COUNTER:
		add(cumulative, "", m.GetCounter().GetValue())
	case dto.MetricType_GAUGE:
		add(gauge, "", m.GetGauge().GetValue())
	case dto.MetricType_SUMMARY:
		add(cumulative, "_count", float64(m.GetSummary().GetSampleCount()))
		add(cumulative, "_sum", m.GetSummary().GetSampleSum())
		for _, q := range m.GetSummary().GetQuantile() {
			add(gauge, "", q.GetValue(), "quantile", strconv.FormatFloat(q.GetQuantile(), 'g', -1, 64))
		}
	case dto.MetricType_HISTOGRAM:
		add(cumulative, "_count", float64(m.GetHistogram().GetSampleCount()))
		// Without the buckets: the service charges for each series, and has no use for them.
		add(cumulative, "_sum", m.GetHistogram().GetSampleSum())
	default:
		add(gauge, "", m.GetUntyped().GetValue())
	}
}

// reserved are the beginnings of names that only the service may use.
var reserved = lazy.Regexp(`^(?:_|sf_|aws_|gcp_|azure_|[^a-zA-Z])`)

var forbidden = lazy.Regexp(`[^a-zA-Z0-9_-]`)

// dimensions returns the dimensions of a metric with these labels.
func dimensions(common map[string]string, labels []*dto.LabelPair) map[string]string {
	all := make(map[string]string, len(common)+len(labels)+1)
	add := func(name, value string) {
		name = forbidden().ReplaceAllString(name, "_")
		if reserved().MatchString(name) {
			name = "ecs_" + strings.TrimLeft(name, "_")
		}
		value = strings.ToValidUTF8(value, "?")
		if runes := []rune(value); len(runes) > maxValue {
			value = string(runes[:maxValue])
		}
		if value != "" { // an absent dimension means the same
			all[name[:min(len(name), maxDimension)]] = value
		}
	}
	for name, value := range common {
		add(name, value)
	}
	for _, l := range labels {
		add(l.GetName(), l.GetValue())
	}
	return all
}

// encode returns the requests for some datapoints.
func encode(points []datapoint) ([]batch, error) {
	var batches []batch
	for some := range slices.Chunk(points, maxBatch) {
		lists := make(map[string][]datapoint)
		for _, p := range some {
			lists[p.kind] = append(lists[p.kind], p)
		}
		var body bytes.Buffer
		zip := gzip.NewWriter(&body)
		if err := json.NewEncoder(zip).Encode(lists); err != nil {
			return nil, err
		}
		if err := zip.Close(); err != nil {
			return nil, err
		}
		batches = append(batches, batch{body: bytes.Clone(body.Bytes()), points: len(some)})
	}
	return batches, nil
}
