package apitest

import (
	"net/http"
	"strconv"
	"strings"
	"testing"

	"ecs/proto/api"
)

// Problem checks the status and code of an error, and returns it.
func (w *World) Problem(a Answer, status int, code api.Code) api.Problem {
	w.T.Helper()
	if a.Status != status || a.Header.Get("Content-Type") != api.ProblemType {
		w.T.Errorf("got %d %s %s, want %d with a problem", a.Status, a.Header.Get("Content-Type"), a.Body, status)
		return api.Problem{}
	}
	p := DecodeAs[api.Problem](w.T, a)
	if p.Code != code || p.Status != status || p.Title == "" || p.CID != a.Header.Get(api.HeaderCID) || p.Type != "/docs#"+string(code) {
		w.T.Errorf("got problem %+v, want code %s", p, code)
	}
	return p
}

// BadRequest is a request that must be refused. It is an alias, so that vet accepts rows without the names of the fields.
type BadRequest = struct {
	Name, Path, Body string
	Status           int
	Code             api.Code
	Pointers         string // the JSON pointers of the expected faults, in order and separated by spaces
}

// CheckBad sends each request, and checks the status, code and pointers of the answer and
// that no task was submitted.
func CheckBad(t *testing.T, rows []BadRequest) {
	t.Helper()
	w := NewWorld(t)
	for _, row := range rows {
		t.Run(row.Name, func(t *testing.T) {
			w.T = t
			p := w.Problem(w.Do(http.MethodPost, row.Path, row.Body), row.Status, row.Code)
			var pointers []string
			for _, e := range p.Errors {
				pointers = append(pointers, e.Pointer)
				if e.Detail == "" {
					t.Errorf("%s: got no detail", e.Pointer)
				}
			}
			if got := strings.Join(pointers, " "); got != row.Pointers {
				t.Errorf("got faults %+v, want %q", p.Errors, row.Pointers)
			}
		})
	}
	w.T = t
	if c := w.Snapshot().Counts(); c.Pending != 0 {
		t.Errorf("got %d tasks from bad input, want none", c.Pending)
	}
}

// Excess checks that an answer names a limit, and returns the seconds in Retry-After.
func (w *World) Excess(a Answer, code api.Code, limit string) int {
	w.T.Helper()
	p := w.Problem(a, http.StatusTooManyRequests, code)
	seconds, err := strconv.Atoi(a.Header.Get("Retry-After"))
	if p.Limit != limit || err != nil || seconds < 1 || p.Detail == "" {
		w.T.Errorf("got limit %q, Retry-After %q, detail %q, want %s", p.Limit, a.Header.Get("Retry-After"), p.Detail, limit)
	}
	return seconds
}

// ProblemSays is like Problem, and also expects a text in the detail.
func (w *World) ProblemSays(a Answer, status int, code api.Code, text string) {
	w.T.Helper()
	if p := w.Problem(a, status, code); !strings.Contains(p.Detail, text) {
		w.T.Errorf("got the detail %q, want %q in it", p.Detail, text)
	}
}
