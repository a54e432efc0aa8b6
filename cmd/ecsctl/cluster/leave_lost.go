package cluster

import (
	"context"
	"errors"
	"fmt"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/task"
	"ecs/proto/api"
)

// askToLeave makes the request to leave, and returns a watch of the node's sandboxes from just before.
func askToLeave(ctx context.Context, e *cli.Env, client *api.Client, id string, force bool) (*api.Leaving, *sandboxWatch, error) {
	sandboxes, err := watchSandboxes(ctx, client, id, e.Progress)
	if err != nil {
		return nil, nil, err
	}
	going, err := client.Leave(ctx, id, force)
	return going, sandboxes, cli.WithListHint(err, cli.ListsMembers)
}

// removeAfterLeases is askToLeave with force for an agent that the cluster has refused to remove. The cluster refuses
// that only while the agent or one of its tasks has a lease, so this function waits for the end of the leases.
func removeAfterLeases(ctx context.Context, e *cli.Env, client *api.Client, id string) (going *api.Leaving, sandboxes *sandboxWatch, err error) {
	interrupted := follow(ctx, e, "", func() (done bool, state string, _ error) {
		var n *api.Node
		if n, err = client.Node(ctx, id); err != nil {
			return true, "", nil
		}
		if n.Status == string(task.Lost) && n.Attempts > 0 {
			return false, fmt.Sprintf("waiting for the leases of %s, which may still run on the lost agent; a lease is usually 5m",
				cli.Count(n.Attempts, "task")), nil
		}
		going, sandboxes, err = askToLeave(ctx, e, client, id, true)
		return !isMembershipRefusal(err), "the agent is not connected; waiting until it counts as lost", nil
	})
	if interrupted != nil {
		return nil, nil, interrupted
	}
	return going, sandboxes, err
}

func isMembershipRefusal(err error) bool {
	return errors.Is(err, &api.Problem{Code: api.CodeMembership})
}

// isAgent reports whether the cluster has an agent with that name or id.
func isAgent(ctx context.Context, client *api.Client, node string) bool {
	_, err := client.Node(ctx, node)
	return err == nil
}
