// Package network shows and changes what a task may reach.
//
// A change only goes into the log. The leader sends it to the agent, and does so again in each new session, so the
// list arrives whatever becomes of the request. The request merely asks the agent when the list holds.
package network

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"ecs/control/api/route"
	"ecs/control/codec"
	"ecs/control/intake"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/internal/wait"
	"ecs/proto/api"
)

const (
	// agentWithin is how long a request waits for the task's agent. It outlasts an election and a restart of the agent.
	agentWithin = 10 * time.Second
	// askAgainAfter is the pause after a call to the agent has failed.
	askAgainAfter = 250 * time.Millisecond
	// commitTries is how often a change may be overtaken by others before its caller has to wait.
	commitTries = 5
)

// Agents asks the agents of tasks; see relay.Relay.
type Agents interface {
	AwaitHosts(ctx context.Context, t *task.Task, version uint64) ([]task.RefusedHost, error)
}

// Resource serves /v2/tasks/{id}/network.
type Resource struct {
	*route.Env
	Agents Agents
}

// Routes returns the routes of the resource.
func (h *Resource) Routes() []route.Route {
	return []route.Route{
		{Method: "GET", Path: "/v2/tasks/:id/network", Role: access.Run, Handle: h.get},
		{Method: "PUT", Path: "/v2/tasks/:id/network", Role: access.Run, Handle: h.put, Body: route.UpTo(1 << 20)},
	}
}

// get serves GET /v2/tasks/{id}/network.
func (h *Resource) get(w http.ResponseWriter, r *route.Request) error {
	if err := h.State.Sync(r.Context()); err != nil { // the list may just have been changed through another node
		return err
	}
	t, err := h.State.FindTask(r, r.PathValue("id"))
	if err != nil {
		return err
	}
	r.Task = t.ID
	shown, ok := h.describe(r.Context(), t, 0)
	if !ok {
		return &api.Problem{Code: api.CodeUnreachable, Task: string(t.ID), Detail: "the task's machine does not answer, so its refused hosts are unknown; try again"}
	}
	return route.WriteJSON(w, http.StatusOK, shown)
}

// put serves PUT /v2/tasks/{id}/network.
func (h *Resource) put(w http.ResponseWriter, r *route.Request) error {
	allowed, err := route.Parse(r, codec.ParseNetworkChange)
	if err != nil {
		return err
	}
	t, err := h.State.FindOwnTask(r, r.PathValue("id"))
	if err != nil {
		return err
	}
	shown, err := h.SetHosts(r, t, allowed)
	if err != nil {
		return err
	}
	return route.WriteJSON(w, http.StatusOK, shown)
}

// SetHosts replaces the list of a task, for all protocols, and returns when none of its programs can use the old list.
// The caller has checked that the request has a key of the task's owner, and that allowed is spelled as package hostlist
// stores it. The errors are fit for the client.
func (h *Resource) SetHosts(r *route.Request, t *task.Task, allowed []string) (api.Network, error) {
	r.Task, r.Details = t.ID, route.HostDetails(allowed)
	if t.Spec.Network != task.NetworkHosts {
		return api.Network{}, &api.Problem{Code: api.CodeNoHostList, Task: string(t.ID), Detail: fmt.Sprintf(
			"the task has the network %s, which can't be changed; submit a task with allow_hosts (--allow-host), or with the network hosts to begin with an empty list", t.Spec.Network)}
	}
	t, err := h.commit(r.Context(), t.ID, allowed)
	if err != nil {
		return api.Network{}, err
	}
	shown, ok := h.describe(r.Context(), t, t.Spec.HostsVersion)
	if !ok {
		return shown, &api.Problem{Code: api.CodeUnreachable, Task: string(t.ID), Detail: "the new list is stored, but the task's machine has not confirmed it, so the old one may still " +
			"be in use; the machine gets the list as soon as it can be reached, and a repeated request succeeds then"}
	}
	return shown, nil
}

// commit writes a list to the log, and returns the task with that list or a later one.
func (h *Resource) commit(ctx context.Context, id task.ID, allowed []string) (*task.Task, error) {
	for range commitTries {
		if err := h.State.Sync(ctx); err != nil {
			return nil, err
		}
		t, _, err := h.State.WatchTask(ctx, id)
		if err != nil {
			return nil, err
		}
		if t.State == task.Finished { // the state may no longer have the item of a batch
			return nil, state.ErrHostsFinal(t)
		}
		if err := intake.PermitHosts(h.State.Snapshot().CeilingsOf(t.Owner), t.Owner, allowed); err != nil {
			return nil, err
		}
		err = h.Change(ctx, state.SetHosts{Task: id, Owner: t.Owner, Hosts: allowed, After: t.Spec.HostsVersion}, "change the hosts of task "+string(id))
		if err == nil {
			t, _, err = h.State.WatchTask(ctx, id)
		}
		if !errors.Is(err, &task.Error{Code: task.CodeStale}) {
			return t, err
		}
	}
	return nil, &api.Problem{Code: api.CodeBusy, Task: string(id), Detail: "other requests keep changing the task's list of hosts; try again"}
}

// describe returns the network of a task as soon as its live attempt, if it has one, can use no list that is older than
// version. Later attempts are assigned with the newest list. It returns false if the agent does not answer in time.
func (h *Resource) describe(ctx context.Context, t *task.Task, version uint64) (_ api.Network, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, agentWithin)
	defer cancel()
	for attempt := t.LastAttempt(); t.Spec.Network == task.NetworkHosts && t.Live() != nil && t.LastAttempt() == attempt; {
		refused, err := h.Agents.AwaitHosts(ctx, t, version)
		if err == nil {
			return codec.RenderNetwork(&t.Spec, refused), true
		}
		now, changed := h.State.Snapshot().WatchTask(t.ID)
		if now == nil { // it has finished, and its record is gone
			break
		}
		if now == t && wait.Either(ctx, askAgainAfter, changed, nil) != nil {
			h.Log.InfoContext(ctx, "no answer about a list of hosts", "task", t.ID, "err", err)
			return api.Network{}, false
		}
		t = now
	}
	if t.Result != nil {
		return codec.RenderNetwork(&t.Spec, t.Result.RefusedHosts), true
	}
	return codec.RenderNetwork(&t.Spec, nil), true
}
