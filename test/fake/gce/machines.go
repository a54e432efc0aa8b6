package gce

import (
	"context"

	"google.golang.org/api/compute/v1"
)

// Machines makes real what the API's resources describe. The server calls it outside of
// requests, as part of an operation, which is done when the method returns. Calls for one
// instance never overlap, except that Update can come at any time. Calls for different ones do.
type Machines interface {
	// Start boots a new instance, or one that was stopped. The addresses that it writes into
	// the instance's NetworkInterfaces (NetworkIP, and NatIP of the AccessConfigs) become
	// those of the resource. An error fails the operation, and a new instance is removed.
	Start(ctx context.Context, instance *compute.Instance) error
	// Stop presses the power button, and cuts the power if the machine still runs after the
	// time that Google gives it. The machine keeps its disk.
	Stop(ctx context.Context, instance *compute.Instance) error
	// Delete stops the machine in the same way and removes it with its disk.
	Delete(ctx context.Context, instance *compute.Instance) error
	// Preempt tells the machine through its metadata server that it is being preempted. Stop
	// or Delete follows at once.
	Preempt(ctx context.Context, instance *compute.Instance) error
	// Update says that labels, tags or metadata of the instance have changed.
	Update(ctx context.Context, instance *compute.Instance) error
	// Console returns the output of a running machine's serial port. It is called during a
	// request, at any time.
	Console(ctx context.Context, instance *compute.Instance) (string, error)

	// Balance makes or changes the load balancer of a forwarding rule. Calls never overlap.
	Balance(ctx context.Context, balancer *Balancer) error
	// RemoveBalancer removes the load balancer of a forwarding rule.
	RemoveBalancer(ctx context.Context, rule *compute.ForwardingRule) error
	// Healthy says whether an instance passes the health check of the load balancer. The
	// server calls it for requests that read the health of a backend.
	Healthy(ctx context.Context, balancer *Balancer, instance *compute.Instance) bool
}

// Balancer is a forwarding rule with all that it refers to.
type Balancer struct {
	Rule    *compute.ForwardingRule
	Service *compute.BackendService
	Check   *compute.HealthCheck
	// Instances are the running members of the backends' groups. One that is missing here
	// and was there before has been removed: its connections may go on for
	// Service.ConnectionDraining.DrainingTimeoutSec.
	Instances []*compute.Instance
}

// Records are machines that do not exist: the instances are only resources, and all that
// run are healthy. A test can embed it and replace single methods.
type Records struct{}

// Start does nothing. The server has drawn the addresses.
func (Records) Start(context.Context, *compute.Instance) error { return nil }

// Stop does nothing.
func (Records) Stop(context.Context, *compute.Instance) error { return nil }

// Delete does nothing.
func (Records) Delete(context.Context, *compute.Instance) error { return nil }

// Preempt does nothing.
func (Records) Preempt(context.Context, *compute.Instance) error { return nil }

// Update does nothing.
func (Records) Update(context.Context, *compute.Instance) error { return nil }

// Console returns a line as systemd prints it, with colors and a carriage return.
func (Records) Console(_ context.Context, instance *compute.Instance) (string, error) {
	return "[\x1b[0;32m  OK  \x1b[0m] " + instance.Name + " has booted.\r\n", nil
}

// Balance does nothing.
func (Records) Balance(context.Context, *Balancer) error { return nil }

// RemoveBalancer does nothing.
func (Records) RemoveBalancer(context.Context, *compute.ForwardingRule) error { return nil }

// Healthy returns true.
func (Records) Healthy(context.Context, *Balancer, *compute.Instance) bool { return true }
