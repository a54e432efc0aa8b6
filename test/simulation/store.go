package simulation

import (
	"context"

	"ecs/internal/objectstore"
)

// storeOf returns the cluster's object store as a control node sees it, or nil.
func (c *Cluster) storeOf(node string) objectstore.Store {
	if c.opts.ReachesStore == nil {
		return c.opts.Store
	}
	return distantStore{c.opts.Store, func() bool { return c.opts.ReachesStore(node) }}
}

// distantStore does not respond to writes while it cannot be reached.
type distantStore struct {
	objectstore.Store
	reached func() bool
}

func (s distantStore) Create(ctx context.Context, name string, data []byte) error {
	if !s.reached() {
		<-ctx.Done()
		return ctx.Err()
	}
	return s.Store.Create(ctx, name, data)
}
