package e2b

import (
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"ecs/control/api/route"
	"ecs/internal/task"
	"ecs/proto/api"
)

// forked is the result of one fork. It has one member.
type forked struct {
	Sandbox *Sandbox `json:"sandbox,omitempty"`
	Error   *Error   `json:"error,omitempty"`
}

func parseFork(body io.Reader) (count int, timeout time.Duration, err error) {
	count = 1
	timeout, err = parseWithTimeout(body, map[string]any{"count": &count})
	if err == nil && (count < 1 || count > api.MaxForks) {
		err = invalid("the count must be between 1 and %d", api.MaxForks)
	}
	return count, timeout, err
}

// fork starts copies of a sandbox, and answers when each runs or has failed. If none runs, the whole request fails.
func (h *Resource) fork(w http.ResponseWriter, r *route.Request) error {
	count, timeout, err := parseFork(r.Body)
	if err != nil {
		return err
	}
	t, err := h.findCurrent(r, r.PathValue("id"))
	if err != nil {
		return err
	}
	before := h.State.Snapshot()
	timeout, total, err := h.lifetime(r, timeout)
	if err != nil {
		return err
	}
	forks, refused := h.Saver.Fork(r, t, count, total)
	if len(forks) == 0 {
		return finalIfUnknown(refused)
	}
	launches, due := make([]launch, len(forks)), time.Now().Add(startWithin)
	for i, fork := range forks {
		launches[i] = launch{task: fork, isFirst: before.Task(fork.ID) == nil, timeout: timeout, due: due}
	}
	results, err := h.awaitForks(r, launches)
	if err != nil {
		return err
	}
	for len(results) < count {
		results = append(results, forked{Error: new(h.explain(r, refused))})
	}
	if !slices.ContainsFunc(results, func(f forked) bool { return f.Sandbox != nil }) {
		return results[0].Error
	}
	return route.WriteJSON(w, http.StatusCreated, results)
}

// awaitForks returns the result of each fork. If the request ends first, it also ends the forks that have started.
func (h *Resource) awaitForks(r *route.Request, launches []launch) ([]forked, error) {
	started, failures := make([]*task.Task, len(launches)), make([]error, len(launches))
	var all sync.WaitGroup
	for i, l := range launches {
		all.Go(func() { started[i], failures[i] = h.launcher().awaitLaunch(r, l) })
	}
	all.Wait()
	if err := r.Context().Err(); err != nil {
		for i, l := range launches {
			if l.isFirst && started[i] != nil {
				all.Go(func() { h.launcher().abandon(r, l.task) })
			}
		}
		all.Wait()
		return nil, err
	}
	results := make([]forked, len(launches))
	for i, t := range started {
		if t == nil {
			results[i].Error = new(h.explain(r, failures[i]))
			continue
		}
		s, err := h.describeWithToken(r, t)
		if err != nil {
			return nil, err
		}
		results[i].Sandbox = &s
	}
	return results, nil
}
