package signalfx

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/armon/go-metrics"
	"github.com/prometheus/client_golang/prometheus"
)

// service is the ingest API. It refuses what is not as documented, and ignores datapoints
// whose time does not rise.
type service struct {
	mu     sync.Mutex
	fail   func() *http.Response // nil, or what it returns, if anything, instead of an answer
	series map[string][]int64    // timestamps by kind, metric and dimensions
	values map[string]float64
	faults []string
}

func (s *service) RoundTrip(r *http.Request) (*http.Response, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.fail != nil {
		if resp := s.fail(); resp != nil {
			return resp, nil
		}
		return nil, io.ErrUnexpectedEOF
	}
	if err := s.take(r); err != nil {
		s.faults = append(s.faults, err.Error())
		return respond(http.StatusBadRequest, err.Error(), nil), nil
	}
	return respond(http.StatusOK, `"OK"`, nil), nil
}

func respond(status int, text string, header http.Header) *http.Response {
	return &http.Response{StatusCode: status, Header: header, Body: io.NopCloser(strings.NewReader(text))}
}

func (s *service) take(r *http.Request) error {
	if r.Method != http.MethodPost || r.URL.String() != "https://ingest.eu0.signalfx.com/v2/datapoint" || r.Header.Get("X-SF-Token") != "secret" ||
		r.Header.Get("Content-Type") != "application/json" || r.Header.Get("Content-Encoding") != "gzip" {
		return fmt.Errorf("%s %s with %v", r.Method, r.URL, r.Header)
	}
	unzip, err := gzip.NewReader(r.Body)
	if err != nil {
		return err
	}
	type point struct {
		Metric     string            `json:"metric"`
		Value      json.Number       `json:"value"`
		Dimensions map[string]string `json:"dimensions"`
		Timestamp  int64             `json:"timestamp"`
	}
	var body struct {
		Gauge      []point `json:"gauge"`
		Cumulative []point `json:"cumulative_counter"`
	}
	d := json.NewDecoder(unzip)
	d.DisallowUnknownFields()
	if err := d.Decode(&body); err != nil {
		return err
	}
	if n := len(body.Gauge) + len(body.Cumulative); n == 0 || n > 1000 {
		return fmt.Errorf("%d datapoints", n)
	}
	for kind, points := range map[string][]point{"gauge": body.Gauge, "cumulative": body.Cumulative} {
		for _, p := range points {
			if p.Metric == "" || len(p.Metric) > 256 || len(p.Dimensions) > 36 {
				return fmt.Errorf("%+v", p)
			}
			key := kind + " " + p.Metric
			for _, name := range slices.Sorted(maps.Keys(p.Dimensions)) {
				value := p.Dimensions[name]
				if len(name) > 128 || len([]rune(value)) > 256 || value == "" || reserved().MatchString(name) || forbidden().MatchString(name) {
					return fmt.Errorf("dimension %q %q", name, value)
				}
				key += " " + name + "=" + value
			}
			if before := s.series[key]; len(before) > 0 && before[len(before)-1] >= p.Timestamp {
				s.faults = append(s.faults, fmt.Sprintf("%s: %d after %d is ignored", key, p.Timestamp, before[len(before)-1]))
				continue
			}
			s.series[key] = append(s.series[key], p.Timestamp)
			s.values[key], _ = p.Value.Float64()
		}
	}
	return nil
}

// sent starts a sender for a time and returns the service and the number of datapoints that
// were dropped.
func sent(t *testing.T, r prometheus.Gatherer, d time.Duration, during func(*service, *Sender)) (s *service, dropped int, logged string) {
	t.Helper()
	s = &service{series: make(map[string][]int64), values: make(map[string]float64)}
	sink := metrics.NewInmemSink(100*time.Hour, 200*time.Hour)
	conf := metrics.DefaultConfig("")
	conf.EnableHostname, conf.EnableRuntimeMetrics = false, false
	m, err := metrics.New(conf, sink)
	if err != nil {
		t.Fatal(err)
	}
	var log bytes.Buffer
	sender, err := New(Config{Token: "secret", Realm: "eu0", Dimensions: map[string]string{"gcp_zone": "z"}, Gatherer: r, Metrics: m,
		Log: slog.New(slog.NewTextHandler(&log, nil)), Transport: s})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), d+time.Second)
	defer cancel()
	if during != nil {
		go during(s, sender)
	}
	sender.Run(ctx)
	for _, interval := range sink.Data() {
		if c, some := interval.Counters["signalfx.dropped_datapoints"]; some {
			dropped += int(c.Sum)
		}
	}
	return s, dropped, log.String()
}

func TestAllKindsOfMetricsAreSentAsDocumented(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := prometheus.NewRegistry()
		count := prometheus.NewCounterVec(prometheus.CounterOpts{Name: "tasks"}, []string{"sf_kind", "_x", "long"})
		count.WithLabelValues("a", "", strings.Repeat("ü", 300)).Add(7)
		summary := prometheus.NewSummary(prometheus.SummaryOpts{Name: "took", Objectives: map[float64]float64{0.5: 0.05}})
		histogram := prometheus.NewHistogram(prometheus.HistogramOpts{Name: "size", Buckets: []float64{1, 2}})
		histogram.Observe(1.5)
		many := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "many"}, []string{"n"})
		for i := range 2100 {
			many.WithLabelValues(fmt.Sprint(i)).Set(float64(i))
		}
		unfit := prometheus.NewGauge(prometheus.GaugeOpts{Name: strings.Repeat("n", 257)})
		r.MustRegister(count, summary, histogram, many, unfit)
		s, dropped, _ := sent(t, r, 3*Interval, nil)
		if len(s.faults) > 0 || dropped != 3 {
			t.Errorf("%d datapoints were dropped, want 3; got the faults %v", dropped, s.faults)
		}
		for key, want := range map[string]float64{
			"cumulative tasks ecs_gcp_zone=z ecs_sf_kind=a long=" + strings.Repeat("ü", 256): 7,
			"cumulative took_count ecs_gcp_zone=z":                                           0,
			"cumulative size_count ecs_gcp_zone=z":                                           1,
			"cumulative size_sum ecs_gcp_zone=z":                                             1.5,
			"gauge many ecs_gcp_zone=z n=2099":                                               2099,
		} {
			if got := s.values[key]; len(s.series[key]) != 3 || got != want {
				t.Errorf("%s: got %g at %v, want %g 3 times", key, got, s.series[key], want)
			}
		}
		if len(s.series) != 2100+1+2+2 {
			t.Errorf("got %d series", len(s.series))
		}
	})
}

// An outage of an hour costs nothing, and the service is not asked all the time.
func TestAnOutageLosesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := prometheus.NewRegistry()
		for i := range 50 {
			g := prometheus.NewGauge(prometheus.GaugeOpts{Name: fmt.Sprint("g", i)})
			g.Set(rand.Float64())
			r.MustRegister(g)
		}
		asked := 0
		s, dropped, logged := sent(t, r, 2*time.Hour, func(s *service, _ *Sender) {
			answers := []*http.Response{nil, respond(http.StatusServiceUnavailable, "", nil), respond(http.StatusUnauthorized, "", nil),
				respond(http.StatusTooManyRequests, "", http.Header{"Retry-After": {"120"}})}
			s.mu.Lock()
			s.fail = func() *http.Response { asked++; return answers[min(asked, len(answers)-1)] }
			s.mu.Unlock()
			time.Sleep(time.Hour)
			s.mu.Lock()
			s.fail = nil
			s.mu.Unlock()
		})
		if got := len(s.series["gauge g7 ecs_gcp_zone=z"]); got != 720 || dropped != 0 || len(s.faults) > 0 {
			t.Errorf("got %d of 720 datapoints, %d dropped, and %v", got, dropped, s.faults)
		}
		if asked > 40 || strings.Count(logged, "\n") != 2 {
			t.Errorf("the service was asked %d times, and the log has %s", asked, logged)
		}
	})
}

func TestMemoryIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const surplus = 3
		_, dropped, _ := sent(t, prometheus.NewRegistry(), time.Minute, func(s *service, sender *Sender) {
			s.mu.Lock()
			s.fail = func() *http.Response { return nil }
			s.mu.Unlock()
			for range MaxWaiting>>20 + surplus {
				sender.add([]batch{{body: make([]byte, 1<<20), points: 10}})
				time.Sleep(time.Second)
			}
			sender.mu.Lock()
			defer sender.mu.Unlock()
			if sender.size != MaxWaiting || sender.waiting[0].id != surplus+1 {
				t.Errorf("%d bytes are waiting from batch %d on, want the newest %d", sender.size, sender.waiting[0].id, MaxWaiting)
			}
		})
		if dropped != 10*surplus {
			t.Errorf("%d datapoints were counted as dropped, want %d", dropped, 10*surplus)
		}
	})
}

func TestRealms(t *testing.T) {
	for realm, want := range map[string]string{"us0": "https://ingest.us0.signalfx.com/v2/datapoint", "http://127.0.0.1:9943/": "http://127.0.0.1:9943/v2/datapoint"} {
		if got, err := URL(realm); err != nil || got != want {
			t.Errorf("%s: got %s, %v", realm, got, err)
		}
	}
	if _, err := URL("us0.signalfx.com"); err == nil || !strings.Contains(err.Error(), "is not a realm such as us0") {
		t.Errorf("got %v", err)
	}
}
