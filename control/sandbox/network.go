package sandbox

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"ecs/control/auth/revoked"
	"ecs/control/codec"
	"ecs/control/intake"
	"ecs/control/state"
	"ecs/control/store/secrets"
	"ecs/internal/task"
	"ecs/internal/wait"
	"ecs/proto/api"
)

const (
	// agentWithin is how long a request waits for the task's agent. It outlasts an election and a restart of the agent.
	agentWithin = 10 * time.Second
	// askAgainAfter is the pause after a call to the agent has failed.
	askAgainAfter = 250 * time.Millisecond
	// commitTries is how many times a change is tried while concurrent changes conflict with it. Then the caller is told to retry.
	commitTries = 5
)

// Network shows and changes the hosts that a task may reach.
//
// A request only writes the new allowlist to the Raft log, and waits until the agent confirms that it enforces the list. The leader sends
// the list to the agent, and resends it in each new session, so the list arrives even if the request fails.
type Network struct{ *Config }

// Show returns the network configuration of a task, including the hosts to which the task was denied access.
func (n *Network) Show(ctx context.Context, t *task.Task) (api.Network, error) {
	shown, ok := n.describe(ctx, t, 0)
	if !ok {
		return shown, &api.Problem{Code: api.CodeUnreachable, Task: string(t.ID), Detail: "the task's machine does not respond, so its refused hosts are unknown; try again"}
	}
	return shown, nil
}

// SetHosts replaces the host allowlist of a task, and returns when none of the task's programs can use the old list. The new entries must be
// in the canonical form of package hostlist.
func (n *Network) SetHosts(ctx context.Context, t *task.Task, allowed []string) (api.Network, error) {
	return n.set(ctx, t, state.SetHosts{Hosts: allowed})
}

// SetHostsAndRules is like SetHosts, and also replaces the task's rules that add headers. Only a task with a Spec.Authority can get
// rules, because the programs of other tasks do not trust the agent's certificates.
func (n *Network) SetHostsAndRules(ctx context.Context, t *task.Task, allowed []string, rules []codec.HeaderRule) (api.Network, error) {
	if len(rules) > 0 && t.Spec.Authority == "" {
		return api.Network{}, &api.Problem{Code: api.CodeNoHostList, Task: string(t.ID), Detail: "the sandbox was created without rules that add headers, so its programs " +
			"would not trust the certificates that such rules need; create it with a rule for at least one host, whose list of headers may be empty"}
	}
	if err := n.State.Sync(ctx); err != nil { // a secret may just have been stored
		return api.Network{}, err
	}
	sealed, err := secrets.SealRules(n.Admission.Sealer, n.State.Snapshot().Secrets(), t, rules)
	if err != nil {
		return api.Network{}, err
	}
	changed := *t
	changed.Spec.HeaderRules = sealed
	namesSecrets := slices.ContainsFunc(sealed, func(rule task.HeaderRule) bool { return len(rule.Secrets) > 0 })
	if why := revoked.WhyTask(n.State.Snapshot(), &changed); why != "" && namesSecrets {
		message := "the sandbox cannot get these headers: " + why
		return api.Network{}, &task.Error{Code: task.CodeForbidden, Task: t.ID, Message: message}
	}
	return n.set(ctx, t, state.SetHosts{Hosts: allowed, ReplaceRules: t.Spec.Authority != "", Rules: sealed})
}

func (n *Network) set(ctx context.Context, t *task.Task, change state.SetHosts) (api.Network, error) {
	if t.Spec.Network != task.NetworkHosts {
		return api.Network{}, &api.Problem{Code: api.CodeNoHostList, Task: string(t.ID), Detail: fmt.Sprintf(
			"the task has the network %s, which can't be changed; submit a task with allow_hosts (--allow-host), or with the network hosts to begin with an empty list", t.Spec.Network)}
	}
	t, err := n.commit(ctx, t.ID, change)
	if err != nil {
		return api.Network{}, err
	}
	shown, ok := n.describe(ctx, t, t.Spec.HostsVersion)
	if !ok {
		return shown, &api.Problem{Code: api.CodeUnreachable, Task: string(t.ID), Detail: "the new list is stored, but the task's machine has not confirmed it, so the old one may still " +
			"be in use; the machine gets the allowlist as soon as it can be reached, and a repeated request succeeds then"}
	}
	return shown, nil
}

// commit writes an allowlist to the Raft log, and returns the task, which has this list or a newer one.
func (n *Network) commit(ctx context.Context, id task.ID, change state.SetHosts) (*task.Task, error) {
	for range commitTries {
		if err := n.State.Sync(ctx); err != nil {
			return nil, err
		}
		t, _, err := n.State.WatchTask(ctx, id)
		if err != nil {
			return nil, err
		}
		if t.State == task.Finished { // a finished batch item may already have been removed from the state
			return nil, state.ErrHostsFinal(t)
		}
		if err := intake.PermitHosts(n.State.Snapshot().CeilingsOf(t.Owner), t.Owner, change.Hosts); err != nil {
			return nil, err
		}
		change.Task, change.Owner, change.After = id, t.Owner, t.Spec.HostsVersion
		err = n.Change(ctx, change, "change the hosts of task "+string(id))
		if err == nil {
			t, _, err = n.State.WatchTask(ctx, id)
		}
		if !errors.Is(err, &task.Error{Code: task.CodeStale}) {
			return t, err
		}
	}
	return nil, &api.Problem{Code: api.CodeBusy, Task: string(id), Detail: "other requests keep changing the task's allowlist; try again"}
}

// describe waits until the task's agent enforces at least the given version of the allowlist, and returns the network. Without a live
// attempt it does not wait, because the next attempt gets the newest list. ok is false if the agent does not answer in time.
func (n *Network) describe(ctx context.Context, t *task.Task, version uint64) (_ api.Network, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, agentWithin)
	defer cancel()
	for attempt := t.LastAttempt(); t.Spec.Network == task.NetworkHosts && t.Live() != nil && t.LastAttempt() == attempt; {
		refused, err := n.Agents.AwaitHosts(ctx, t, version)
		if err == nil {
			return codec.RenderNetwork(&t.Spec, refused), true
		}
		now, changed := n.State.Snapshot().WatchTask(t.ID)
		if now == nil { // it has finished, and its record is gone
			break
		}
		if now == t && wait.Either(ctx, askAgainAfter, changed, nil) != nil {
			n.Log.InfoContext(ctx, "no response to a request about an allowlist", "task", t.ID, "err", err)
			return api.Network{}, false
		}
		t = now
	}
	if t.Result != nil {
		return codec.RenderNetwork(&t.Spec, t.Result.RefusedHosts), true
	}
	return codec.RenderNetwork(&t.Spec, nil), true
}
