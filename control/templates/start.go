package templates

import (
	"context"
	"time"

	"ecs/internal/sandbox"
)

// ReadyWithin is how long the ready command of a template may take to succeed. Clients wait 60 s for a new sandbox.
const ReadyWithin = 45 * time.Second

// AwaitReady waits until the start command of a sandbox is ready, if it has one. If that command fails or is late, the
// error is a Failure. Others are those of the client.
func AwaitReady(ctx context.Context, box sandbox.Client) error {
	ctx, cancel := context.WithTimeout(ctx, 2*ReadyWithin) // the container can't be trusted to answer in time
	defer cancel()
	out, err := box.Result(ctx, sandbox.OnStartName, ReadyWithin)
	if refusedAs(err, sandbox.NoCommand) {
		return nil
	} else if err != nil {
		return err
	}
	var last tail
	switch err := drain(out, last.take); {
	case err != nil:
		return err
	case out.Status.Exit == nil:
		return failure("the ready command has not succeeded within %s\n%s", ReadyWithin, last)
	case out.Status.Exit.Code != 0:
		return failure("the start has failed with the exit code %d\n%s", out.Status.Exit.Code, last)
	}
	return nil
}
