package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"ecs/ops/devcluster"
	"ecs/proto/api"
)

// caller submits tasks over HTTP and waits for their results, like many programs at the
// same time, through all control nodes in turn.
type caller struct {
	http      *http.Client
	endpoints []string
	route     string
	header    http.Header
	body      func() string // returns the next task
	next      atomic.Uint64
	repeated  atomic.Int64 // tasks that needed more than one attempt
	// read decodes a response, and reports whether the program has printed "hi" and ended.
	read func(*http.Response, []byte) (answer, bool)

	mu struct {
		sync.Mutex
		tasks int
		parts map[string]float64 // sums of the durations of each step, ms
	}
}

// fakeTask is a task for the in-memory engine.
const fakeTask = `{"image":"fake:1","command":["echo","hi"],"resources":{"memory":"64MiB"}}`

const submitRoute = "/v2/tasks?wait=60s"

func newCaller(status *devcluster.Status, endpoints []string, body string) *caller {
	return newVaryingCaller(status, endpoints, func() string { return body })
}

// newVaryingCaller returns a caller that calls body for each task.
func newVaryingCaller(status *devcluster.Status, endpoints []string, body func() string) *caller {
	return &caller{http: newHTTPClient(status), endpoints: endpoints, route: submitRoute, header: jsonHeader(status.Key, status.Secret), body: body, read: readV2}
}

func newV1Caller(status *devcluster.Status, endpoints []string, body string) *caller {
	c := newCaller(status, endpoints, body)
	c.route, c.read = "/v1.1/tasks", readV1
	return c
}

// close closes the connections.
func (c *caller) close() { c.http.CloseIdleConnections() }

// answer is the part of a task that is used.
type answer struct {
	ID      string `json:"id"`
	Outcome string `json:"outcome"`
	Stdout  struct {
		Data string `json:"data"`
	} `json:"stdout"`
	Attempts   []struct{}         `json:"attempts"`
	Warm       string             `json:"warm"`
	OverheadMS float64            `json:"overhead_ms"`
	Times      map[string]float64 `json:"times"`
}

func readV2(resp *http.Response, body []byte) (a answer, ok bool) {
	err := json.Unmarshal(body, &a)
	return a, err == nil && resp.StatusCode == http.StatusOK && a.Outcome == api.OutcomeExited && a.Stdout.Data == "hi\n"
}

// readV1 takes the task's id and the durations of its steps from the headers, because the body has neither.
func readV1(resp *http.Response, body []byte) (answer, bool) {
	a := answer{ID: path.Base(resp.Header.Get("Location")), Times: map[string]float64{}}
	for step := range strings.SplitSeq(resp.Header.Get("Server-Timing"), ", ") {
		name, ms, _ := strings.Cut(step, ";dur=")
		a.Times[name+"_ms"], _ = strconv.ParseFloat(ms, 64) // a refusal has no steps
	}
	a.OverheadMS = a.Times["total_ms"] - a.Times["run_ms"]
	var result struct {
		ExitCode int
		Stdout   []byte
	}
	err := json.Unmarshal(body, &result)
	return a, err == nil && resp.StatusCode == http.StatusCreated && result.ExitCode == 0 && string(result.Stdout) == "hi\n"
}

// timings returns the average duration of each step since the last call, in milliseconds.
func (c *caller) timings() map[string]float64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	means := make(map[string]float64, len(c.mu.parts))
	for name, sum := range c.mu.parts {
		means[strings.TrimSuffix(name, "_ms")] = sum / float64(c.mu.tasks)
	}
	c.mu.tasks, c.mu.parts = 0, nil
	return means
}

func (c *caller) add(times map[string]float64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.parts == nil {
		c.mu.parts = make(map[string]float64)
	}
	c.mu.tasks++
	for name, ms := range times {
		c.mu.parts[name] += ms
	}
}

// answerWithin is the timeout of a task. The service has a shorter one.
const answerWithin = 70 * time.Second

// one runs a task through the next endpoint.
func (c *caller) one(ctx context.Context) error {
	_, err := c.ask(ctx)
	return err
}

// ask is like one and returns the answer.
func (c *caller) ask(ctx context.Context) (answer, error) {
	e := c.endpoints[c.next.Add(1)%uint64(len(c.endpoints))]
	resp, text, err := post(ctx, c.http, e+c.route, c.header, c.body())
	if err != nil {
		return answer{}, err
	}
	if after, _ := strconv.Atoi(resp.Header.Get("Retry-After")); after > 0 {
		return answer{}, &refused{time.Duration(after) * time.Second, string(text)}
	}
	a, ok := c.read(resp, text)
	if !ok {
		return a, fmt.Errorf("status %d: %s", resp.StatusCode, text)
	}
	c.add(a.Times)
	if len(a.Attempts) > 1 {
		c.repeated.Add(1)
	}
	return a, ctx.Err()
}

// refused is the error for a task that the service refused for now.
type refused struct {
	after time.Duration // when to try again
	text  string
}

func (r *refused) Error() string { return "refused for " + r.after.String() + ": " + r.text }

// closed keeps a constant number of tasks in flight for the duration span. Callers that are
// refused try again when the service says. It returns how long each task took in milliseconds,
// sorted, and the total time.
func (c *caller) closed(ctx context.Context, inFlight int, span time.Duration) ([]float64, time.Duration, error) {
	began := time.Now()
	took := make([][]float64, inFlight)
	failed := make([]error, inFlight)
	var all sync.WaitGroup
	for i := range inFlight {
		all.Go(func() {
			for time.Since(began) < span {
				start := time.Now()
				err := c.one(ctx)
				if no := (*refused)(nil); errors.As(err, &no) {
					if failed[i] = pause(ctx, min(no.after, time.Until(began.Add(span)))); failed[i] != nil {
						return
					}
					continue
				}
				if failed[i] = err; err != nil {
					return
				}
				took[i] = append(took[i], millis(start))
			}
		})
	}
	all.Wait()
	end := time.Since(began)
	times := slices.Concat(took...)
	slices.Sort(times)
	return times, end, errors.Join(failed...)
}

// mostOpen limits the tasks in flight in an open run. If it is reached, the service is
// too slow for the rate and the run fails.
const mostOpen = 4096

// open starts tasks at a constant rate, whether or not earlier ones have finished. Each
// duration starts at the planned time, so that a late start is included.
func (c *caller) open(ctx context.Context, perSec float64, span time.Duration) ([]float64, error) {
	total := int(perSec * span.Seconds())
	took, failed := make([]float64, total), make([]error, total)
	slots := make(chan struct{}, mostOpen)
	began := time.Now()
	var all sync.WaitGroup
	for i := range total {
		due := began.Add(time.Duration(float64(i) / perSec * float64(time.Second)))
		time.Sleep(time.Until(due))
		select {
		case slots <- struct{}{}:
		default:
			all.Wait()
			return nil, fmt.Errorf("%d tasks are in flight: the service is too slow for %.0f tasks per second", mostOpen, perSec)
		}
		all.Go(func() {
			defer func() { <-slots }()
			failed[i] = c.one(ctx)
			took[i] = millis(due)
		})
	}
	all.Wait()
	slices.Sort(took)
	return took, errors.Join(failed...)
}

func millis(since time.Time) float64 { return float64(time.Since(since).Microseconds()) / 1000 }

// at returns a quantile of sorted durations.
func at(sorted []float64, q float64) float64 {
	if len(sorted) == 0 {
		return 0
	}
	return sorted[int(q*float64(len(sorted)-1))]
}
