// Package broken makes an agent fail to start tasks, while its health checks and heartbeats still succeed. It is for
// agents with a fake container engine. The tests in test/system/nodes break real engines.
package broken

import (
	"context"
	"errors"
	"strings"
	"time"

	"ecs/agent/images"
	"ecs/agent/runtime"
	"ecs/internal/outage"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// Fault says what is wrong with a node. An empty Fault means that the node works.
type Fault string

// These are the faults. Each text completes a sentence such as "an agent cannot reach the registry".
const (
	NoRegistry      Fault = "cannot reach the registry"
	HangingRegistry Fault = "gets no answer from the registry"
	LostFile        Fault = "has lost a file of the image"
	Refusing        Fault = "cannot create containers"
	Slow            Fault = "creates containers slowly"
	Hanging         Fault = "hangs when it creates containers"
)

// Outage makes requests for the images of one registry, FailingRegistry, fail with status 502. It simulates a fault of
// the registry and not of a node, so a test sets it on all nodes.
const Outage Fault = "gets errors from one registry"

// FailingRegistry is the host that Outage affects.
const FailingRegistry = "failing.test"

// Faults lists the faults that a test sets on a single node, which is all of them except Outage.
var Faults = []Fault{NoRegistry, HangingRegistry, LostFile, Refusing, Slow, Hanging}

// Node wraps an agent's container runtime and image provider, and makes them fail as Fault says.
type Node struct {
	runtime.Runtime
	images.Provider
	Fault func() Fault // Fault returns the current fault. Each method calls it anew, so the fault can change.
}

// Ensure implements images.Provider.
func (n Node) Ensure(ctx context.Context, q images.Request) (runtime.Image, error) {
	switch n.Fault() {
	case HangingRegistry:
		patience := outage.SilentFor
		if q.WaitLonger {
			patience = outage.StalledFor
		}
		if err := wait.Sleep(ctx, patience); err != nil {
			return runtime.Image{}, err
		}
		fallthrough
	case NoRegistry:
		return runtime.Image{}, sourceFailure("the registry can't be reached")
	case Outage:
		if !strings.HasPrefix(q.Ref, FailingRegistry+"/") {
			break
		}
		_ = wait.Sleep(ctx, 5*time.Second) // This imitates the time that a real agent spends on retries.
		if n.Fault() == Outage {
			return runtime.Image{}, sourceFailure("the registry responds with status 502")
		}
	}
	return n.Provider.Ensure(ctx, q)
}

func sourceFailure(reason string) error {
	return &runtime.Failure{Outcome: task.ImageUnavailable, Reason: reason, Blame: task.BlameSource}
}

// Create implements runtime.Runtime.
func (n Node) Create(ctx context.Context, o runtime.StartRequest) (runtime.Container, error) {
	switch n.Fault() {
	case LostFile:
		return nil, &runtime.Failure{Outcome: task.StartFailed, Reason: "the program was not found"}
	case Refusing:
		return nil, errors.New("the engine refuses")
	case Slow:
		_ = wait.Sleep(ctx, 3*time.Second) // The error is ignored, because n.Runtime.Create checks ctx.
	case Hanging:
		for n.Fault() == Hanging { // The loop ignores ctx, like a call that is stuck on a frozen disk.
			time.Sleep(time.Second)
		}
	}
	return n.Runtime.Create(ctx, o)
}

// StartWarm implements runtime.Runtime.
func (n Node) StartWarm(ctx context.Context, p runtime.WarmSpec) (runtime.WarmContainer, error) {
	if n.Fault() != "" {
		return nil, errors.New("the node is broken")
	}
	return n.Runtime.StartWarm(ctx, p)
}
