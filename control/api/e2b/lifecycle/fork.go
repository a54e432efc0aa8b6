package lifecycle

import (
	"io"
	"net/http"
	"slices"
	"time"

	"ecs/control/api/e2b"
	"ecs/control/api/route"
	"ecs/control/sandbox"
	"ecs/proto/api"
)

// forked is the result of one fork. Exactly one of its fields is set.
type forked struct {
	Sandbox *Sandbox   `json:"sandbox,omitempty"`
	Error   *e2b.Error `json:"error,omitempty"`
}

func parseFork(body io.Reader) (count int, timeout time.Duration, err error) {
	count = 1
	timeout, err = parseWithTimeout(body, map[string]any{"count": &count})
	if err == nil && (count < 1 || count > api.MaxForks) {
		err = e2b.Invalid("the count must be between 1 and %d", api.MaxForks)
	}
	return count, timeout, err
}

// fork starts copies of a sandbox, and answers when each runs or has failed. If none runs, the whole request fails.
func (h *Resource) fork(w http.ResponseWriter, r *route.Request) error {
	count, timeout, err := parseFork(r.Body)
	if err != nil {
		return err
	}
	t, err := h.FindCurrent(r, r.PathValue("id"))
	if err != nil {
		return err
	}
	before := h.State.Snapshot()
	timeout, total, err := h.lifetime(r, timeout)
	if err != nil {
		return err
	}
	forks, refused := h.Fork(r, t, count, total)
	if len(forks) == 0 {
		return finalIfUnknown(refused)
	}
	launches := make([]sandbox.Launch, len(forks))
	for i, fork := range forks {
		launches[i] = sandbox.Launch{Task: fork, Created: before.Task(fork.ID) == nil, Timeout: timeout, Arrived: r.Start}
	}
	results, err := h.awaitForks(r, launches)
	if err != nil {
		return err
	}
	for len(results) < count {
		results = append(results, forked{Error: new(h.Explain(r, refused))})
	}
	if !slices.ContainsFunc(results, func(f forked) bool { return f.Sandbox != nil }) {
		return results[0].Error
	}
	return route.WriteJSON(w, http.StatusCreated, results)
}

// awaitForks returns the result of each fork.
func (h *Resource) awaitForks(r *route.Request, launches []sandbox.Launch) ([]forked, error) {
	started, failures, err := h.Sandboxes.Launcher.AwaitAll(r.Context(), launches)
	if err != nil {
		return nil, err
	}
	results := make([]forked, len(launches))
	for i, t := range started {
		if t == nil {
			results[i].Error = new(h.Explain(r, h.launchError(launches[i].Task, failures[i])))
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
