package objectstore

import (
	"context"
	"errors"
	"testing"
)

// accepting is a store that accepts every object and keeps none.
type accepting struct{ Store }

func (accepting) Create(context.Context, string, []byte) error { return nil }

// The buffers are outside Go's heap, so one that a Writer does not return to the pool is leaked for good.
func TestWritersReturnTheirBuffers(t *testing.T) {
	u := NewUploader()
	for name, end := range map[string]func(*Writer) error{
		"Close":   (*Writer).Close,
		"Discard": func(w *Writer) error { w.Discard(); return nil },
	} {
		w := u.Writer(t.Context(), "ann", Folder{Store: accepting{}}, "s", 0)
		_, err := w.Write(make([]byte, PartBytes+1))
		if err := errors.Join(err, end(w)); err != nil || u.buffers.inUse != 0 {
			t.Errorf("after %s: got the error %v and %d buffers in use, want neither", name, err, u.buffers.inUse)
		}
	}
}

// After MADV_DONTNEED, Linux reads a page as zeros. That shows the test whether a buffer's pages were freed.
func TestBuffersKeepTheirMemoryOnlyWhileAnUploadRuns(t *testing.T) {
	var pool bufferPool
	first, err1 := pool.get()
	second, err2 := pool.get()
	if err := errors.Join(err1, err2); err != nil || first == second {
		t.Fatalf("got the error %v or the same buffer twice", err)
	}
	const last = storedPart - 1
	first[last], second[last] = 1, 2
	pool.put(second)
	if again, err := pool.get(); err != nil || again != second || first[last] != 1 || second[last] != 2 {
		t.Fatalf("got the error %v, or a new or empty buffer, want the spare one as it was", err)
	}
	pool.put(second)
	pool.put(first)
	if first[last] != 0 || second[last] != 0 {
		t.Error("an idle pool keeps the memory of its buffers")
	}
}
