package main

import (
	"context"
	"fmt"
	"os"
	"syscall"

	engineimage "github.com/docker/docker/api/types/image"

	"ecs/test/chaos/check"
	"ecs/test/fake/broken"
)

// The agent of processes has the fault of package broken that the file with faultSuffix names, and then makes the one with
// hitSuffix. Both are beside its directory of attempts.
const faultSuffix, hitSuffix = ".fault", ".hit"

// faultIn returns the value of broken.Node.Fault for an agent.
func faultIn(attempts string) func() broken.Fault {
	return func() broken.Fault {
		text, _ := os.ReadFile(attempts + faultSuffix) // usually there is none
		if len(text) > 0 {
			_ = os.WriteFile(attempts+hitSuffix, nil, 0o600) // without it the fault counts as having had no effect
		}
		return broken.Fault(text)
	}
}

// startFaults returns the faults with which an agent of processes stays ready, but fails to start tasks.
func startFaults() (all []fault) {
	for _, kind := range broken.Faults {
		f := fault{kind: check.StartFault + string(kind), low: 4 * second, high: 12 * second}
		if kind == broken.Hanging {
			f.low, f.high = 22*second, 28*second // longer than the agent waits for a start
		}
		f.make = func(_ context.Context, _ *blow, n *node) (func() (string, error), error) {
			return func() (bit string, err error) {
				if err = os.Remove(n.attempts() + faultSuffix); os.Remove(n.attempts()+hitSuffix) == nil {
					bit = "a start met the fault"
				}
				return bit, err
			}, os.WriteFile(n.attempts()+faultSuffix, []byte(kind), 0o600)
		}
		all = append(all, f)
	}
	return all
}

// pauseEngine makes every call to the node's engine hang.
func pauseEngine(_ context.Context, _ *blow, n *node) (func() (string, error), error) {
	return func() (bit string, err error) {
		if stateIn(fmt.Sprintf("/proc/%d/stat", n.daemon.Process.Pid)) == "T" {
			bit = "in state T to the end"
		}
		return bit, n.daemon.Process.Signal(syscall.SIGCONT)
	}, n.daemon.Process.Signal(syscall.SIGSTOP)
}

// hideImage takes the name of the tasks' image from the node's engine. The agent then asks its default registry, where nothing listens.
func hideImage(ctx context.Context, _ *blow, n *node) (func() (string, error), error) {
	rename := func(from, to string) error {
		ctx := context.WithoutCancel(ctx)
		err := n.engine.client.ImageTag(ctx, from, to)
		if err == nil {
			_, err = n.engine.client.ImageRemove(ctx, from, engineimage.RemoveOptions{})
		}
		return err
	}
	const hidden = "ecs-test/hidden:1"
	return func() (string, error) { return "the engine lacked the image", rename(hidden, image) }, rename(image, hidden)
}
