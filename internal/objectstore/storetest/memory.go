// Package storetest has an object store in memory, for tests that force faults or run without a
// network.
package storetest

import (
	"bytes"
	"context"
	"io"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"

	"ecs/internal/objectstore"
)

// Memory is an objectstore.Store. The zero value is an empty store that works. Its methods are safe
// for concurrent use.
type Memory struct {
	mu      sync.Mutex
	objects map[string][]byte
	fault   Fault
}

// Fault is called before each operation with its name, such as "create", and that of its object or
// directory. An error makes the operation fail.
type Fault func(ctx context.Context, operation, name string) error

// Down is the Fault of a store that refuses everything.
func Down(context.Context, string, string) error { return io.ErrClosedPipe }

// Hanging is the Fault of a store that never answers.
func Hanging(ctx context.Context, _, _ string) error {
	<-ctx.Done()
	return ctx.Err()
}

// Fail sets the fault of later operations. With nil the store works.
func (m *Memory) Fail(fault Fault) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.fault = fault
}

// Names returns the names of all objects, sorted.
func (m *Memory) Names() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Sorted(maps.Keys(m.objects))
}

// Change replaces the content of an object with what change makes of a copy of it.
func (m *Memory) Change(name string, change func([]byte) []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.objects[name] = change(bytes.Clone(m.objects[name]))
}

// do runs an operation under the lock, unless the fault or ctx prevents it.
func (m *Memory) do(ctx context.Context, operation, name string, run func() error) error {
	m.mu.Lock()
	fault := m.fault
	m.mu.Unlock()
	if fault != nil {
		if err := fault(ctx, operation, name); err != nil {
			return err
		}
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.objects == nil {
		m.objects = make(map[string][]byte)
	}
	return run()
}

// Create implements objectstore.Store.
func (m *Memory) Create(ctx context.Context, name string, data []byte) error {
	return m.do(ctx, "create", name, func() error {
		if _, taken := m.objects[name]; taken {
			return objectstore.ErrExists
		}
		m.objects[name] = bytes.Clone(data)
		return nil
	})
}

// Read implements objectstore.Store.
func (m *Memory) Read(ctx context.Context, name string, offset, length int64) (content io.ReadCloser, err error) {
	err = m.do(ctx, "read", name, func() error {
		data, found := m.objects[name]
		if !found {
			return objectstore.ErrNotFound
		}
		content = io.NopCloser(io.NewSectionReader(bytes.NewReader(data), offset, length))
		return nil
	})
	return content, err
}

// List implements objectstore.Store.
func (m *Memory) List(ctx context.Context, dir string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		entries := make(map[string]bool)
		err := m.do(ctx, "list", dir, func() error {
			for name := range m.objects {
				if rest, inside := strings.CutPrefix(name, dir); inside {
					entries[strings.SplitAfter(rest, "/")[0]] = true
				}
			}
			return nil
		})
		if err != nil {
			yield("", err)
			return
		}
		for _, entry := range slices.Sorted(maps.Keys(entries)) {
			if !yield(entry, nil) {
				return
			}
		}
	}
}

// Delete implements objectstore.Store.
func (m *Memory) Delete(ctx context.Context, name string) error {
	return m.do(ctx, "delete", name, func() error {
		delete(m.objects, name)
		return nil
	})
}
