package objectstore

import (
	"context"
	"errors"
)

// Space is the capacity of the file system that holds a store. A total of 0 means that it is unknown or has no limit.
type Space struct {
	Bytes, FreeBytes   int64
	Inodes, FreeInodes int64
}

// Measurable is a Store that knows its capacity. Buckets do not.
type Measurable interface {
	Space(ctx context.Context) (Space, error)
}

// LowOnBytes reports whether less than a tenth of the bytes is free.
func (s Space) LowOnBytes() bool { return s.FreeBytes < s.Bytes/10 }

// LowOnInodes reports whether less than a tenth of the inodes is free.
func (s Space) LowOnInodes() bool { return s.FreeInodes < s.Inodes/10 }

// ReadsAndDeletes reports whether a store can still read and delete objects, after it has failed to create the object
// with that name. Such a store is probably full. Servers report that in too many ways for the error to tell.
func ReadsAndDeletes(ctx context.Context, store Store, name string) bool {
	absent := name + ".absent"
	content, err := store.Read(ctx, absent, 0, 1)
	if err == nil {
		_ = content.Close() // it was only read
	}
	if !errors.Is(err, ErrNotFound) {
		return false
	}
	err = store.Delete(ctx, absent)
	return err == nil
}
