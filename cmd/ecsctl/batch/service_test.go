package batch

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"

	"ecs/cmd/ecsctl/internal/cli/clitest"
	"ecs/proto/api"
)

const (
	id      = "01j8zk5m7qaaaaaaaaa"
	otherID = "01j8zk5m7qbbbbbbbbb"
)

var invoke = clitest.Commands(Command)

// service is a control node with one batch, whose results a test chooses.
type service struct {
	url string

	mu           sync.Mutex
	items        int
	results      []api.BatchResult // in the order of their ends
	changed      chan struct{}     // closed when results has grown
	kept         map[string]string // the whole stdout, by task; the others are lost
	tar          []byte            // the outputs of every task
	refusal      *api.Problem      // the answer to a submission
	failAfter    int               // if not 0, the requests for results after this position fail
	hasStore     bool
	refusesFiles bool
	stubborn     bool // cancelling ends no item

	// amend changes what the service says about the batch.
	amend func(*api.Batch)

	head      api.BatchRequest
	submitted []api.BatchItem
	keys      []string // of the submissions and retries
	cancelled int
	sent      []int64 // the sizes of the tars
}

func newService(t *testing.T, items int, results ...api.BatchResult) *service {
	s := &service{items: items, results: results, changed: make(chan struct{}), kept: map[string]string{}}
	server := httptest.NewServer(s)
	t.Cleanup(server.Close)
	s.url = server.URL
	return s
}

func (s *service) invocation(stdin string) *clitest.Invocation {
	i := invoke(nil, "ECS_ENDPOINT="+s.url)
	i.Stdin = strings.NewReader(stdin)
	return i
}

// run runs a subcommand of batch.
func (s *service) run(stdin string, args ...string) (stdout, stderr string, status int) {
	i := s.invocation(stdin)
	status = i.Run(append([]string{"batch"}, args...))
	return i.Out.String(), i.Err.String(), status
}

func (s *service) cancellations() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.cancelled
}

func taskOf(index int) string { return fmt.Sprintf("%s-%06d", id, index) }

func exited(index, code int, stdout, stderr string) api.BatchResult {
	return api.BatchResult{Index: index, OriginalIndex: index, Args: []string{fmt.Sprint("arg", index)}, Task: taskOf(index),
		Outcome: api.OutcomeExited, ExitCode: &code, Stdout: stream(stdout), Stderr: stream(stderr)}
}

func stream(text string) *api.Stream {
	c := api.NewContent([]byte(text))
	return &api.Stream{Encoding: c.Encoding, Data: c.Data, Bytes: int64(len(text)), Kept: int64(len(text))}
}

func (s *service) batch() api.Batch {
	b := api.Batch{ID: id, State: api.BatchRunning, Cancelled: s.cancelled > 0, Parallel: 5, Counts: api.BatchCounts{Items: s.items, Running: s.items - len(s.results)},
		Spec: api.Spec{Image: "busybox:1", Command: []string{"echo", "\x1b[2J"}, Outputs: []string{"/out"}}}
	for _, r := range s.results {
		switch {
		case r.Succeeded():
			b.Counts.Succeeded++
		case r.Outcome == api.OutcomeCancelled:
			b.Counts.Cancelled++
		default:
			b.Counts.Failed++
		}
	}
	if len(s.results) == s.items {
		b.State = api.BatchFinished
	}
	if s.amend != nil {
		s.amend(&b)
	}
	return b
}

func (s *service) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	answer := json.NewEncoder(w)
	task, what, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/v2/tasks/"), "/")
	switch route := r.Method + " " + strings.Replace(r.URL.Path, id, "ID", 1); {
	case route == "POST /v2/batches" && s.refusal != nil:
		w.Header().Set("Content-Type", api.ProblemType)
		w.WriteHeader(s.refusal.Status)
		answer.Encode(s.refusal)
	case route == "POST /v2/batches", route == "POST /v2/batches/ID/retry":
		s.keys, s.head, s.submitted = append(s.keys, r.Header.Get(api.HeaderIdempotencyKey)), api.BatchRequest{}, nil
		body := json.NewDecoder(r.Body)
		for body.Decode(&s.head); body.More(); {
			s.submitted = append(s.submitted, api.BatchItem{})
			body.Decode(&s.submitted[len(s.submitted)-1])
		}
		b := api.Batch{ID: id, State: api.BatchRunning, Counts: api.BatchCounts{Items: s.items, Waiting: s.items}, Spec: s.batch().Spec}
		if s.head.Task.AwaitFiles && len(s.sent) == 0 {
			b.State = api.BatchUploading
		}
		answer.Encode(b)
	case route == "GET /v2/store" && s.hasStore:
		answer.Encode(api.ObjectStore{Enabled: true})
	case route == "PUT /v2/batches/ID/files":
		n, _ := io.Copy(io.Discard, r.Body)
		if s.refusesFiles {
			clitest.Problem(w, http.StatusBadRequest, api.CodeBadRequest)
			return
		}
		s.sent = append(s.sent, n)
		answer.Encode(s.batch())
	case route == "GET /v2/batches" && r.URL.Query().Get("cursor") == "":
		answer.Encode(api.BatchList{Batches: []api.Batch{s.batch()}, Next: id})
	case route == "GET /v2/batches":
		answer.Encode(api.BatchList{Batches: []api.Batch{{ID: otherID}}})
	case route == "GET /v2/batches/"+otherID:
		answer.Encode(api.Batch{ID: otherID})
	case route == "GET /v2/batches/ID", route == "GET /v2/batches/prices":
		answer.Encode(s.batch())
	case route == "POST /v2/batches/ID/cancel":
		s.cancel()
		answer.Encode(s.batch())
	case route == "GET /v2/batches/ID/results":
		s.page(w, r)
	case what == "output" && s.kept[task] != "":
		var from int
		fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-", &from)
		w.WriteHeader(http.StatusPartialContent)
		io.WriteString(w, s.kept[task][from:])
	case what == "output":
		clitest.Problem(w, http.StatusGone, api.CodeOutputLost)
	case what == "outputs":
		w.Write(s.tar)
	default:
		clitest.Problem(w, http.StatusNotFound, api.CodeNotFound)
	}
}

// cancel ends the items after the last one that has a result.
func (s *service) cancel() {
	s.cancelled++
	for !s.stubborn && len(s.results) < s.items {
		s.results = append(s.results, api.BatchResult{Index: len(s.results), Outcome: api.OutcomeCancelled})
	}
	close(s.changed)
	s.changed = make(chan struct{})
}

// page answers with at most two results.
func (s *service) page(w http.ResponseWriter, r *http.Request) {
	after, _ := strconv.Atoi(r.URL.Query().Get("after"))
	if s.failAfter > 0 && after >= s.failAfter {
		clitest.Problem(w, http.StatusInternalServerError, api.CodeInternal)
		return
	}
	if changed := s.changed; after == len(s.results) && after < s.items {
		s.mu.Unlock()
		select {
		case <-changed:
		case <-r.Context().Done():
		}
		s.mu.Lock()
	}
	page := api.BatchResults{Next: min(after+2, len(s.results)), Counts: s.batch().Counts}
	for _, result := range s.results[after:page.Next] {
		if !result.Succeeded() || r.URL.Query().Get("unsuccessful") == "" {
			page.Results = append(page.Results, result)
		}
	}
	json.NewEncoder(w).Encode(page)
}

// mentions fails the test unless a text has all the parts.
func mentions(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing in:\n%s", part, text)
		}
	}
}
