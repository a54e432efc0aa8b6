package tree

import (
	"iter"

	iradix "github.com/hashicorp/go-immutable-radix/v2"
)

// Reader reads a Radix or a Txn.
type Reader[T any] interface {
	// Get returns the value of a key.
	Get(key []byte) (T, bool)
	// Values iterates over the values whose keys have the prefix, in the order of the keys. A Txn
	// must not be changed during the iteration.
	Values(prefix []byte) iter.Seq[T]
}

// Radix is an immutable map whose keys can be watched. The channel of a watch closes when a Txn that
// has changed what is watched calls Notify. It may also close for other changes.
type Radix[T any] interface {
	Reader[T]
	// Len returns the number of keys.
	Len() int
	// From iterates in order over the keys that are not before the given one, with their values.
	From(key []byte) iter.Seq2[[]byte, T]
	// Watch returns the value of a key, which is zero if the key is missing, and watches that key.
	Watch(key []byte) (T, <-chan struct{})
	// WatchPrefix watches all keys with the prefix.
	WatchPrefix(prefix []byte) <-chan struct{}
	// With returns a tree in which the key has this value. It wakes no watcher.
	With(key []byte, value T) Radix[T]
	// Without returns a tree that lacks the key. It wakes no watcher.
	Without(key []byte) Radix[T]
	// Txn begins the changes that lead to the next version of the tree.
	Txn() Txn[T]
}

// Txn collects changes to a Radix. Only one goroutine may use it at a time.
type Txn[T any] interface {
	Reader[T]
	// Insert sets the value of a key, and returns the value that it replaces. The tree keeps key.
	Insert(key []byte, value T) (old T, existed bool)
	// Delete removes a key, and returns its value.
	Delete(key []byte) (old T, existed bool)
	// Clear removes all keys.
	Clear()
	// Commit returns the changed tree. If nothing was changed, it is equal (==) to the original.
	Commit() Radix[T]
	// Notify wakes the watchers of what was changed. Call it once they can get the result of Commit.
	Notify()
}

// NewRadix returns an empty tree.
func NewRadix[T any]() Radix[T] { return radix[T]{iradix.New[T]()} }

type radix[T any] struct{ tree *iradix.Tree[T] }

func (r radix[T]) Len() int                         { return r.tree.Len() }
func (r radix[T]) Get(key []byte) (T, bool)         { return r.tree.Get(key) }
func (r radix[T]) Values(prefix []byte) iter.Seq[T] { return values(r.tree.Root(), prefix) }

func (r radix[T]) From(key []byte) iter.Seq2[[]byte, T] {
	return func(yield func([]byte, T) bool) {
		it := r.tree.Root().Iterator()
		it.SeekLowerBound(key)
		for k, v, ok := it.Next(); ok && yield(k, v); k, v, ok = it.Next() {
		}
	}
}

func (r radix[T]) Watch(key []byte) (T, <-chan struct{}) {
	changed, value, _ := r.tree.Root().GetWatch(key)
	return value, changed
}

func (r radix[T]) WatchPrefix(prefix []byte) <-chan struct{} {
	return r.tree.Root().Iterator().SeekPrefixWatch(prefix)
}

func (r radix[T]) With(key []byte, value T) Radix[T] {
	next, _, _ := r.tree.Insert(key, value)
	return radix[T]{next}
}

func (r radix[T]) Without(key []byte) Radix[T] {
	next, _, _ := r.tree.Delete(key)
	return radix[T]{next}
}

func (r radix[T]) Txn() Txn[T] {
	changes := r.tree.Txn()
	changes.TrackMutate(true)
	return &txn[T]{before: r, changes: changes}
}

type txn[T any] struct {
	before  radix[T]
	changes *iradix.Txn[T]
}

func (t *txn[T]) Get(key []byte) (T, bool)             { return t.changes.Get(key) }
func (t *txn[T]) Values(prefix []byte) iter.Seq[T]     { return values(t.changes.Root(), prefix) }
func (t *txn[T]) Insert(key []byte, value T) (T, bool) { return t.changes.Insert(key, value) }
func (t *txn[T]) Delete(key []byte) (T, bool)          { return t.changes.Delete(key) }
func (t *txn[T]) Clear()                               { t.changes.DeletePrefix(nil) }
func (t *txn[T]) Notify()                              { t.changes.Notify() }

func (t *txn[T]) Commit() Radix[T] {
	if t.changes.Root() == t.before.tree.Root() {
		return t.before
	}
	return radix[T]{t.changes.CommitOnly()}
}

func values[T any](root *iradix.Node[T], prefix []byte) iter.Seq[T] {
	return func(yield func(T) bool) {
		it := root.Iterator()
		it.SeekPrefix(prefix)
		for _, v, ok := it.Next(); ok && yield(v); _, v, ok = it.Next() {
		}
	}
}
