package objects

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"time"

	"ecs/internal/objectstore"
	"ecs/internal/wait"
)

const (
	// A control node checks a store that works every checkEvery, and one that fails every recheckEvery.
	checkEvery   = 15 * time.Second
	recheckEvery = 2 * time.Second
	// checkWithin limits one check.
	checkWithin = 10 * time.Second
	// testObject is the kind of the objects that checks write.
	testObject = "test"
)

// Monitor checks regularly that this control node can use the store. Its methods are safe for
// concurrent use. Those of a Monitor without a store report no problem.
type Monitor struct {
	store *Store
	log   *slog.Logger

	mu      sync.Mutex
	problem error
}

// NewMonitor returns a Monitor of store, which may be nil.
func NewMonitor(store *Store, log *slog.Logger) *Monitor { return &Monitor{store: store, log: log} }

// Problem returns why the last check has failed, or nil.
func (m *Monitor) Problem() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.problem
}

// Run checks the store until ctx ends.
func (m *Monitor) Run(ctx context.Context) error {
	if m.store == nil {
		return nil
	}
	// The first check must come before the first task: it makes the cluster's directory in a store that
	// is a directory.
	if err := m.store.awaitEnabled(ctx); err != nil {
		return err
	}
	for {
		pause := checkEvery
		if m.Check(ctx) != nil {
			pause = recheckEvery
		}
		if err := wait.Sleep(ctx, pause); err != nil {
			return err
		}
	}
}

// Check writes, reads and deletes a test object, and returns what has failed.
func (m *Monitor) Check(ctx context.Context) error {
	if !m.store.Enabled() {
		return nil
	}
	within, cancel := context.WithTimeout(ctx, checkWithin)
	defer cancel()
	err := check(within, m.store.cfg.Store, m.store.dir()+objectstore.NewName(testObject))
	if ctx.Err() != nil {
		return ctx.Err() // that says nothing about the store
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case err != nil && m.problem == nil:
		m.log.Error("the object store fails, so new results stay on their agents", "store", m.store.URL(), "err", err)
	case err == nil && m.problem != nil:
		m.log.Info("the object store works again", "store", m.store.URL())
	}
	m.problem = err
	return err
}

func check(ctx context.Context, store objectstore.Store, name string) error {
	want := []byte(rand.Text())
	if err := store.Create(ctx, name, want); err != nil {
		return failed(ctx, "write", err)
	}
	err := failed(ctx, "read", compare(ctx, store, name, want))
	return cmp.Or(err, failed(ctx, "delete", store.Delete(ctx, name)))
}

func compare(ctx context.Context, store objectstore.Store, name string, want []byte) error {
	content, err := store.Read(ctx, name, 0, int64(len(want)))
	if err != nil {
		return err
	}
	defer content.Close()
	got, err := io.ReadAll(io.LimitReader(content, int64(len(want))+1))
	if err == nil && !bytes.Equal(got, want) {
		err = errors.New("it came back changed")
	}
	return err
}

// failed describes the error of one step of a check, or returns nil.
func failed(ctx context.Context, step string, err error) error {
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return fmt.Errorf("could not %s a test object: the store did not answer within %s", step, checkWithin)
	}
	return fmt.Errorf("could not %s a test object: %w", step, err)
}
