package cluster

import (
	"context"
	"errors"
	"fmt"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/task"
	"ecs/proto/api"
)

// leaveRequest asks a node to leave.
type leaveRequest struct {
	e      *cli.Env
	client *api.Client
	node   string
	force  bool

	// These are set once the cluster has accepted the request.
	going     *api.Leaving
	sandboxes *sandboxWatch
}

// send makes the request. The cluster refuses to remove an agent by force only while the agent or one of its tasks has
// a lease, so send then waits for the end of the leases.
func (r *leaveRequest) send(ctx context.Context) error {
	refusal := r.sendOnce(ctx)
	if !r.force || !isMembershipRefusal(refusal) {
		return refusal
	}
	if _, err := r.client.Node(ctx, r.node); err != nil {
		return refusal // It is a control node.
	}
	var last error
	interrupted := follow(ctx, r.e, "", func() (done bool, state string, _ error) {
		state, last = r.sendAfterLeases(ctx)
		return state == "", state, nil
	})
	if interrupted != nil {
		return interrupted
	}
	return last
}

// sendAfterLeases sends the request, or says what it has to wait for.
func (r *leaveRequest) sendAfterLeases(ctx context.Context) (waiting string, _ error) {
	n, err := r.client.Node(ctx, r.node)
	if err != nil {
		return "", err
	}
	if n.Status == string(task.Lost) && n.Attempts > 0 {
		const text = "waiting for the leases of %s, which may still run on the lost agent; a lease is usually 5m"
		return fmt.Sprintf(text, cli.Count(n.Attempts, "task")), nil
	}
	err = r.sendOnce(ctx)
	if isMembershipRefusal(err) {
		return "the agent is not connected; waiting until it counts as lost", nil
	}
	return "", err
}

func (r *leaveRequest) sendOnce(ctx context.Context) (err error) {
	r.sandboxes, err = watchSandboxes(ctx, r.client, r.node, r.e.Progress)
	if err != nil {
		return err
	}
	r.going, err = r.client.Leave(ctx, r.node, r.force)
	return cli.WithListHint(err, cli.ListsMembers)
}

func isMembershipRefusal(err error) bool {
	return errors.Is(err, &api.Problem{Code: api.CodeMembership})
}
