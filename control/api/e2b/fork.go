package e2b

import (
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"ecs/control/api/route"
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
	due, before := time.Now().Add(startWithin), h.State.Snapshot()
	timeout, total, err := h.lifetime(r, timeout)
	if err != nil {
		return err
	}
	forks, refused := h.Saver.Fork(r, t, count, total)
	if len(forks) == 0 {
		return h.finalIfUnknown(r, refused)
	}
	results := make([]forked, count)
	var all sync.WaitGroup
	for i, fork := range forks {
		l := launch{task: fork, isFirst: before.Task(fork.ID) == nil, timeout: timeout, due: due}
		all.Go(func() { results[i] = h.awaitFork(r, l) })
	}
	all.Wait()
	if err := r.Context().Err(); err != nil {
		for _, fork := range forks {
			if before.Task(fork.ID) == nil {
				all.Go(func() { h.abandon(r, fork) })
			}
		}
		all.Wait()
		return err
	}
	for i := len(forks); i < count; i++ {
		results[i].Error = new(h.explain(r, refused))
	}
	if !slices.ContainsFunc(results, func(f forked) bool { return f.Sandbox != nil }) {
		return results[0].Error
	}
	return route.WriteJSON(w, http.StatusCreated, results)
}

func (h *Resource) awaitFork(r *route.Request, l launch) forked {
	var s Sandbox
	t, err := h.awaitLaunch(r, l)
	if err == nil {
		s, err = h.describeWithToken(r, t)
	}
	if err != nil {
		return forked{Error: new(h.explain(r, err))}
	}
	return forked{Sandbox: &s}
}
