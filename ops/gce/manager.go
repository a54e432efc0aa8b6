package gce

import (
	"context"
	"time"
)

// Manager creates, changes and removes the resources of one deployment. Every method can be
// called again after an interruption, and continues where the earlier call ended.
type Manager struct {
	d         *Deployment
	project   *project
	blueprint *blueprint
	store     *objectStore
	machines  *machines
	// lookEvery is the time between two checks of something that the manager waits for.
	lookEvery time.Duration
}

// New returns a manager. It reports its progress to tell, line by line.
func New(c *Clients, d *Deployment, tell func(string)) *Manager {
	p := &project{Clients: c, d: d, tell: tell}
	store := &objectStore{project: p, d: d}
	return &Manager{d: d, project: p, store: store, lookEvery: 3 * time.Second,
		blueprint: &blueprint{project: p, store: store, d: d}, machines: &machines{project: p, d: d}}
}

// Instances returns the machines of the cluster, sorted by zone and name.
func (m *Manager) Instances(ctx context.Context) ([]*Instance, error) { return m.machines.list(ctx) }

// Scale returns the wanted number of agents, or nil if it was never set.
func (m *Manager) Scale(ctx context.Context) (*Scale, error) { return m.store.scale(ctx) }
