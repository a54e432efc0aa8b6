package gce

import (
	"context"
	"strings"
)

// Status is the state of one resource.
type Status struct {
	Kind, Name, State string
	Missing           bool
}

// Inspect returns the state of everything that the cluster needs. The instances are in
// Instances.
func (m *Manager) Inspect(ctx context.Context) (all []Status, err error) {
	if err := m.project.begin(ctx); err != nil {
		return nil, err
	}
	resources, err := m.blueprint.all(ctx)
	if err != nil {
		return nil, err
	}
	for _, r := range resources {
		f, err := r.look(ctx)
		if err != nil {
			return nil, err
		}
		s := Status{Kind: r.kind, Name: r.name}
		switch {
		case f == nil:
			s.State, s.Missing = "missing", true
		case f.foreign:
			s.State = "belongs to somebody else"
		case len(f.differs) > 0:
			s.State = "differs: " + strings.Join(f.differs, "; ")
		case f.state != "":
			s.State = f.state
		default:
			s.State = "ready"
		}
		all = append(all, s)
	}
	return all, nil
}
