package objects

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"sync/atomic"

	"ecs/internal/objectstore"
	"ecs/internal/wait"
)

// setting is one value of the setting object_store.
type setting struct {
	url      string
	store    objectstore.Store // nil: there is none
	replaced chan struct{}     // closed when another value applies
	worked   atomic.Bool       // a check has succeeded, so the cluster's directory has existed
}

// open returns the setting with that URL. It sends no request.
func (c Config) open(url string) *setting {
	at := &setting{url: url, replaced: make(chan struct{})}
	var err error
	switch {
	case url == c.URL:
		at.store = c.Store
	case url == "":
	case c.Open == nil:
		err = errors.ErrUnsupported
	default:
		at.store, err = c.Open(url)
	}
	if err != nil {
		at.store = unopened{fmt.Errorf("this node cannot open the store: %w", err)}
	}
	return at
}

// unopened stands for a store that could not be opened, so that its users treat it like any store that fails.
type unopened struct{ err error }

// Create implements objectstore.Store.
func (u unopened) Create(context.Context, string, []byte) error { return u.err }

// Read implements objectstore.Store.
func (u unopened) Read(context.Context, string, int64, int64) (io.ReadCloser, error) {
	return nil, u.err
}

// List implements objectstore.Store.
func (u unopened) List(context.Context, string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) { yield("", u.err) }
}

// Delete implements objectstore.Store.
func (u unopened) Delete(context.Context, string) error { return u.err }

// unchanged returns an error if the cluster uses another store by now, which lacks what was just written to this one.
func (at *setting) unchanged() error {
	if wait.IsClosed(at.replaced) {
		return errors.New("the setting object_store has changed during the upload")
	}
	return nil
}
