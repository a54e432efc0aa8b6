package keys

import (
	"context"
	"errors"
	"slices"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/proto/api"
)

// isolation parses a value of --isolation.
func isolation(text string) (any, error) {
	switch text {
	case api.IsolationGVisor:
		return text, nil
	case wordAny:
		return nil, nil
	}
	return nil, errors.New("want gvisor, or any to let each task choose")
}

// sayIsolation tells what setting or lifting the quota on isolation does to the work that exists.
func sayIsolation(e *cli.Env, k *api.Key) {
	if k.Ceilings == nil || k.Isolation == "" {
		e.Say("new tasks choose their isolation; tasks, batches and schedules that already have gVisor keep it")
		return
	}
	owner := (&access.Key{ID: k.ID, Team: k.Team}).Owner()
	e.Say("every container from now on starts in gVisor, also for queued tasks, retries and paused sandboxes")
	e.Say("running tasks continue as they are; to find them: ecsctl tasks ls --state running --owner %s",
		cli.Cell(owner))
}

// warnOfNoGVisor warns if a key needs gVisor, and no node that it may use has that.
func warnOfNoGVisor(ctx context.Context, e *cli.Env, client *api.Client, k *api.Key) {
	if k.Ceilings == nil || k.Isolation == "" {
		return
	}
	nodes, err := client.Nodes(ctx)
	offers := func(n api.Node) bool {
		open := n.Status != string(task.Left) && (n.Team == "" || n.Team == k.Team)
		return open && n.Attributes[task.AttributeGVisor] == "true"
	}
	if err != nil {
		e.Say("warning: could not check whether a node offers gVisor: %v", err)
	} else if !slices.ContainsFunc(nodes, offers) {
		e.Say("warning: no node offers gVisor to this key, so none of its tasks can start; " +
			"install gVisor as docs/operate/runtimes.md says")
	}
}
