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
	// testObject is the name prefix of the objects that checks write.
	testObject = "test"
)

// Monitor checks regularly that this control node can use the store. Its methods are safe for
// concurrent use. Those of a Monitor without a store report no problem.
type Monitor struct {
	store *Store
	state State
	log   *slog.Logger

	mu      sync.Mutex
	checked *setting // the store that the following fields refer to
	problem error
	space   objectstore.Space
}

// NewMonitor returns a Monitor of store.
func NewMonitor(store *Store, s State, log *slog.Logger) *Monitor {
	return &Monitor{store: store, state: s, log: log}
}

// Problem returns why the last check of the present store has failed, or nil.
func (m *Monitor) Problem() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.checked != m.store.current() {
		return nil
	}
	return m.problem
}

// Run checks the store until ctx ends. It checks a newly configured store at once, because agents cannot write to a shared file system until
// the first check has created the cluster's directory.
func (m *Monitor) Run(ctx context.Context) error {
	for {
		at, err := m.store.awaitEnabled(ctx)
		if err != nil {
			return err
		}
		pause := checkEvery
		if m.Check(ctx) != nil {
			pause = recheckEvery
		}
		if err := wait.Either(ctx, pause, at.replaced, nil); err != nil {
			return err
		}
	}
}

// Check writes, reads and deletes a test object, and returns what has failed.
func (m *Monitor) Check(ctx context.Context) error {
	at := m.store.current()
	if !m.store.usable(at) {
		return nil
	}
	within, cancel := context.WithTimeout(ctx, checkWithin)
	defer cancel()
	err := classify(within, at.store, checkOrPrepare(within, at, m.state))
	var space objectstore.Space
	if err == nil || OnlyRefusesWrites(err) { // the directory of a store that fails may not be mounted
		space = measure(within, at.store)
	}
	if ctx.Err() != nil {
		return ctx.Err() // a cancelled check says nothing about the store
	}
	m.report(at, err, space)
	if err != nil {
		return err
	}
	if err := notePrepared(within, at, m.state); err != nil {
		m.log.Debug("could not record that the object store is in use; the next check tries again", "err", err)
	}
	return nil
}

func (m *Monitor) report(at *setting, err error, space objectstore.Space) {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch failing := m.checked == at && m.problem != nil; {
	case at != m.store.current():
		return
	case err != nil && !failing:
		m.log.Error("the object store fails, so new results stay on their agents", "store", at.url, "err", err)
	case err == nil && failing:
		m.log.Info("the object store works again", "store", at.url)
	}
	if m.checked == at && OnlyRefusesWrites(m.problem) && OnlyRefusesWrites(err) { // any store fails a single request
		m.store.noteRefusal()
	}
	m.checked = at
	m.problem = err
	m.space = space
}

func check(ctx context.Context, store objectstore.Store, name string) error {
	want := []byte(rand.Text())
	if err := store.Create(ctx, name, want); err != nil {
		return writeError{failed(ctx, "write", err), name}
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
		return fmt.Errorf("could not %s a test object: the store did not respond within %s", step, checkWithin)
	}
	return fmt.Errorf("could not %s a test object: %w", step, err)
}
