// Package drain finds the sandboxes of a node, and moves them off a drained one. It serves ecsctl and the scaler.
package drain

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"golang.org/x/sync/errgroup"

	"ecs/proto/api"
)

// perOwner is how many sandboxes of one owner are moved at once. An agent would not save more.
const perOwner = 4

// Cluster is the part of *api.Client that this package needs. Its key needs the role operate.
type Cluster interface {
	List(ctx context.Context, o api.ListOptions) (*api.TaskList, error)
	Move(ctx context.Context, id string) (*api.Task, error)
}

// Sandboxes returns the idle tasks on the node with that id, or on all nodes if it is empty. It leaves out
// those that are being stopped.
func Sandboxes(ctx context.Context, c Cluster, node string) (all []api.Task, _ error) {
	o := api.ListOptions{Owner: "*", Node: node, States: []string{api.StateAssigned, api.StateRunning}, Limit: api.MaxList}
	for {
		page, err := c.List(ctx, o)
		if err != nil {
			return nil, fmt.Errorf("list the sandboxes: %w", err)
		}
		for _, t := range page.Tasks {
			if t.Spec.Idle && t.Stopping == "" && (node == "" || t.Node == node) { // the filter also matches earlier attempts
				all = append(all, t)
			}
		}
		if o.Cursor = page.Next; o.Cursor == "" {
			return all, nil
		}
	}
}

// Move moves sandboxes whose node is drained. No owner waits for another one. It calls report for one sandbox at a
// time, with nil or with the reason why it keeps running where it is, but not for one that has ended meanwhile.
func Move(ctx context.Context, c Cluster, sandboxes []api.Task, report func(*api.Task, error)) {
	byOwner := make(map[string][]*api.Task)
	for i, t := range sandboxes {
		byOwner[t.Owner] = append(byOwner[t.Owner], &sandboxes[i])
	}
	var reporting sync.Mutex
	var owners sync.WaitGroup
	for _, owned := range byOwner {
		owners.Go(func() {
			var moving errgroup.Group
			moving.SetLimit(perOwner)
			for _, t := range owned {
				moving.Go(func() error {
					if _, err := c.Move(ctx, t.ID); !isGone(err) {
						reporting.Lock()
						defer reporting.Unlock()
						report(t, err)
					}
					return nil
				})
			}
			_ = moving.Wait() // errors are reported
		})
	}
	owners.Wait()
}

func isGone(err error) bool {
	var p *api.Problem
	return errors.As(err, &p) && (p.Code == api.CodeNotRunning || p.Code == api.CodeNotFound || p.Code == api.CodePaused)
}
