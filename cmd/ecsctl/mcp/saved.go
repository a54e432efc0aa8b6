package mcp

import (
	"context"
	"errors"
	"time"

	"ecs/proto/api"
)

// restartedNote tells the assistant why the servers that it has started are gone.
const restartedNote = "the sandbox was paused or moved to another machine since your last command, which has ended all its earlier processes"

func (t tools) resume(ctx context.Context, in sandboxID) (sandboxID, error) {
	box, err := t.boxes.find(in.Sandbox)
	if err != nil {
		return in, err
	}
	switch _, err = box.Resume(ctx, box.idle); {
	case errors.Is(err, context.DeadlineExceeded):
		return in, errors.New("the sandbox has not started yet; call again")
	case err != nil && !hasEnded(err):
		return in, err
	}
	return in, t.boxes.use(ctx, in.Sandbox, 0, func(*api.Sandbox) error { return nil })
}

func (t tools) fork(ctx context.Context, in sandboxID) (sandboxID, error) {
	original, err := t.boxes.find(in.Sandbox)
	if err != nil {
		return in, err
	}
	box, err := t.boxes.add(func() (box *sandbox, err error) {
		err = t.boxes.use(ctx, in.Sandbox, t.boxes.policy.answerWithin, func(from *api.Sandbox) error {
			submitted := time.Now()
			copies, err := from.Fork(ctx, api.ForkRequest{Count: 1})
			if err == nil {
				box = newSandbox(original.client, &api.Task{ID: copies[0].ID(), State: api.StatePending, Spec: original.task.Load().Spec}, submitted, original.idle)
			}
			return err
		})
		return box, err
	})
	if err != nil {
		return in, err
	}
	return sandboxID{box.ID()}, nil
}
