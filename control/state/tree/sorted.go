// Package tree has the two kinds of tree in which the replicated state keeps its data. One writer
// changes them, while any number of readers use earlier versions without locks.
//
// The trees are interfaces to keep builds quick. Go compiles all methods of a generic type again in
// every package that can reach an instance of it, even through an unexported field. With the types
// of the libraries as its fields, the state would add thousands of functions to each of its
// importers. A test in test/lint notices that by the size of the compiled packages.
package tree

import "github.com/tidwall/btree"

// Sorted is an ordered set of entries. The methods that take a function call it for one entry after
// the other, until it returns false.
type Sorted[T any] interface {
	// Len returns the number of entries.
	Len() int
	// Get returns the entry that is neither before nor after key.
	Get(key T) (T, bool)
	// GetAt returns the entry at a position; 0 is the first.
	GetAt(position int) (T, bool)
	// Max returns the last entry.
	Max() (T, bool)
	// Ceiling returns the first entry that is not before key.
	Ceiling(key T) (T, bool)
	// Scan visits all entries, the first one first.
	Scan(visit func(T) bool)
	// Reverse visits all entries, the last one first.
	Reverse(visit func(T) bool)
	// Ascend is Scan for the entries that are not before from.
	Ascend(from T, visit func(T) bool)
	// Descend is Reverse for the entries that are not after from.
	Descend(from T, visit func(T) bool)
}

// Index is the writer's side of a copy-on-write B-tree. Only one goroutine may use it at a time.
type Index[T any] interface {
	// Insert adds an entry, or replaces an equal one.
	Insert(entry T)
	// Remove removes the entry that is equal to key, if there is one.
	Remove(key T)
	// Current lets the writer read the entries, including its unpublished changes.
	Current() Sorted[T]
	// Publish returns a copy that never changes. The result is equal (==) to the previous one unless
	// Insert or Remove was called in between, in which case it costs one small allocation.
	Publish() Sorted[T]
}

// NewIndex returns an empty index in the order of less. A node of its tree has up to 2*degree-1
// entries, and is copied when it is first changed after Publish.
func NewIndex[T any](degree int, less func(a, b T) bool) Index[T] {
	return &index[T]{current: btree.NewBTreeGOptions(less, btree.Options{Degree: degree, NoLocks: true})}
}

type index[T any] struct {
	current   *btree.BTreeG[T]
	published Sorted[T] // nil after a change
}

func (x *index[T]) Insert(entry T) {
	x.published = nil
	x.current.Set(entry)
}

func (x *index[T]) Remove(key T) {
	x.published = nil
	x.current.Delete(key)
}

func (x *index[T]) Current() Sorted[T] { return sorted[T]{x.current} }

func (x *index[T]) Publish() Sorted[T] {
	if x.published == nil {
		x.published = sorted[T]{x.current.Copy()}
	}
	return x.published
}

// sorted offers only those methods of a B-tree that do not write to it.
type sorted[T any] struct{ tree *btree.BTreeG[T] }

func (s sorted[T]) Len() int                           { return s.tree.Len() }
func (s sorted[T]) Get(key T) (T, bool)                { return s.tree.Get(key) }
func (s sorted[T]) GetAt(position int) (T, bool)       { return s.tree.GetAt(position) }
func (s sorted[T]) Max() (T, bool)                     { return s.tree.Max() }
func (s sorted[T]) Scan(visit func(T) bool)            { s.tree.Scan(visit) }
func (s sorted[T]) Reverse(visit func(T) bool)         { s.tree.Reverse(visit) }
func (s sorted[T]) Ascend(from T, visit func(T) bool)  { s.tree.Ascend(from, visit) }
func (s sorted[T]) Descend(from T, visit func(T) bool) { s.tree.Descend(from, visit) }

func (s sorted[T]) Ceiling(key T) (first T, found bool) {
	s.tree.Ascend(key, func(entry T) bool {
		first, found = entry, true
		return false
	})
	return first, found
}
