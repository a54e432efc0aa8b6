package objects

import (
	"context"
	"errors"
	"fmt"
	"time"

	"ecs/internal/objectstore"
	"ecs/proto/api"
)

const (
	// fullFor is how long a store counts as full after it has refused a write. A store that has just refused a large
	// object often accepts small ones, so a successful write proves little.
	fullFor = 15 * time.Minute
	// A directory with ampleBytes and ampleInodes free does not count as full, however large its file system is.
	ampleBytes  = 1 << 30
	ampleInodes = 100_000
)

// writeError is the error of a check that could not write its test object.
type writeError struct {
	error
	name string // of the object
}

func (e writeError) Unwrap() error { return e.error }

// refusal is a writeError of a store that still reads and deletes objects.
type refusal struct{ error }

func (e refusal) Unwrap() error { return e.error }

// OnlyRefusesWrites reports whether the error of a Monitor means that the store still reads and deletes objects.
func OnlyRefusesWrites(err error) bool { return errors.As(err, new(refusal)) }

// classify turns the error of a check into a refusal if that describes the store. It returns other errors unchanged.
func classify(ctx context.Context, store objectstore.Store, err error) error {
	failed, ok := errors.AsType[writeError](err)
	if ok && objectstore.ReadsAndDeletes(ctx, store, failed.name) {
		return refusal{err}
	}
	return err
}

// noteRefusal records that the store has repeatedly refused a write, although it works otherwise.
func (s *Store) noteRefusal() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fullUntil = time.Now().Add(fullFor)
}

// RefusedRecently reports whether the store has lately refused a write of this node, as a full one does.
func (s *Store) RefusedRecently() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Now().Before(s.fullUntil)
}

// measure returns the capacity of a store, or the zero value if that is unknown.
func measure(ctx context.Context, store objectstore.Store) objectstore.Space {
	directory, ok := store.(objectstore.Measurable)
	if !ok {
		return objectstore.Space{}
	}
	space, _ := directory.Space(ctx) // the test object shows whether the store fails
	return space
}

// Space returns the capacity of the store at the last check, or the zero value if that is unknown.
func (m *Monitor) Space() objectstore.Space {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.checked != m.store.current() {
		return objectstore.Space{}
	}
	return m.space
}

// NearlyFull says what little a directory has left, such as "only 3 MiB of 64 MiB are free". It returns "" if there is
// enough space, or if the store is a bucket.
func (m *Monitor) NearlyFull() string {
	switch space := m.Space(); {
	case space.LowOnBytes():
		free := api.Size(space.FreeBytes).Rounded()
		return fmt.Sprintf("only %s of %s are free", free, api.Size(space.Bytes).Rounded())
	case space.LowOnInodes():
		return fmt.Sprintf("only %d of %d inodes are free", space.FreeInodes, space.Inodes)
	}
	return ""
}

// LacksSpace reports whether the store is a directory that is full, or is about to be.
func (m *Monitor) LacksSpace() bool {
	space := m.Space()
	lacksBytes := space.LowOnBytes() && space.FreeBytes < ampleBytes
	lacksInodes := space.LowOnInodes() && space.FreeInodes < ampleInodes
	return lacksBytes || lacksInodes
}

// Full reports whether the store has recently refused this node's writes, or is about to do so.
func (m *Monitor) Full() bool { return m.LacksSpace() || m.store.RefusedRecently() }
