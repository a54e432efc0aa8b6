// Package broken makes the starts of an agent fail while its probes and heartbeats succeed. It is for agents without a
// real engine; test/system/nodes breaks real ones.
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

// Fault is what is wrong with a node. The empty one is none.
type Fault string

// The faults. Their texts follow the words "an agent".
const (
	NoRegistry      Fault = "cannot reach the registry"
	HangingRegistry Fault = "gets no answer from the registry"
	LostFile        Fault = "has lost a file of the image"
	Refusing        Fault = "cannot create containers"
	Slow            Fault = "creates containers slowly"
	Hanging         Fault = "hangs when it creates containers"
)

// Outage simulates a failing registry, so a test sets it on all nodes. It affects only the images of FailingRegistry.
const Outage Fault = "gets errors from one registry"

// FailingRegistry is the host that Outage affects.
const FailingRegistry = "failing.test"

// Faults lists the faults of a single node.
var Faults = []Fault{NoRegistry, HangingRegistry, LostFile, Refusing, Slow, Hanging}

// Node is a runtime and its images with a fault.
type Node struct {
	runtime.Runtime
	images.Provider
	Fault func() Fault // is called for each step of a start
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
		_ = wait.Sleep(ctx, 5*time.Second) // A real agent retries for as long.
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
		_ = wait.Sleep(ctx, 3*time.Second) // Create checks ctx
	case Hanging:
		for n.Fault() == Hanging { // it ignores ctx, as a frozen disk does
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
