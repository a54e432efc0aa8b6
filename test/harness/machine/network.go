package machine

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"ecs/test/harness/machine/container"
)

// Network is one of its own, where machines keep their addresses when they restart.
type Network struct {
	t    testing.TB
	n    *container.Network
	used int
}

// NewNetwork makes a network, which is removed after its machines when the test ends.
func NewNetwork(t testing.TB) *Network {
	t.Helper()
	n, err := container.NewNetwork(t.Context(), false)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if err := n.Remove(ctx); err != nil {
			t.Error(err)
		}
	})
	return &Network{t: t, n: n}
}

// Start makes a machine of each release, called m1, m2 and so on, and waits until they
// have booted. The file systems that are missing are made at the same time.
func (n *Network) Start(releases ...container.Release) []*Machine {
	n.t.Helper()
	made := make([]string, len(releases))
	if err := Each(releases, func(i int, r container.Release) (err error) {
		made[i], err = container.EnsureImage(n.t.Context(), r)
		return err
	}); err != nil {
		n.t.Fatal(err)
	}
	all := make([]*Machine, len(releases))
	for i, image := range made {
		n.used++
		// The first address is the host's.
		all[i] = power(n.t, container.Config{HostName: fmt.Sprintf("m%d", n.used), Image: image, Network: n.n, Address: n.n.Address(n.used + 1)})
	}
	for _, m := range all {
		m.booted()
	}
	return all
}

// Each does something with all of them at the same time.
func Each[T any](all []T, do func(i int, one T) error) error {
	errs := make([]error, len(all))
	var g sync.WaitGroup
	for i, one := range all {
		g.Go(func() { errs[i] = do(i, one) })
	}
	g.Wait()
	return errors.Join(errs...)
}
