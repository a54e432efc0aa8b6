package objectstore_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ecs/internal/objectstore"
	"ecs/internal/objectstore/storetest"
	"ecs/internal/wait"
)

const part, block = objectstore.PartBytes, objectstore.BlockBytes

func random(size int) []byte {
	data := make([]byte, size)
	rand.NewChaCha8([32]byte{byte(size)}).Read(data)
	return data
}

func newFolder() (*storetest.Memory, objectstore.Folder) {
	store := new(storetest.Memory)
	return store, objectstore.Folder{Store: store, Path: "cluster/task"}
}

func write(t *testing.T, u *objectstore.Uploader, f objectstore.Folder, name string, data []byte) error {
	w := u.Writer(t.Context(), "ann", f, name, 0)
	defer w.Discard()
	for r := rand.New(rand.NewPCG(1, 2)); len(data) > 0; {
		n, err := w.Write(data[:min(len(data), r.IntN(5*block))])
		if err != nil {
			return err
		}
		data = data[n:]
	}
	return w.Close()
}

func read(t *testing.T, f objectstore.Folder, size, offset, end int) ([]byte, error) {
	r := f.Reader(t.Context(), "s", int64(size), int64(offset), int64(end))
	defer r.Close()
	return io.ReadAll(r)
}

func TestEveryRangeIsReadAsItWasWritten(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	for _, size := range []int{1, block - 1, block, block + 1, part, 2*part + block + 7} {
		store, f := newFolder()
		data := random(size)
		if err := write(t, objectstore.NewUploader(), f, "s", data); err != nil {
			t.Fatal(err)
		}
		if got, want := len(store.Names()), (size+part-1)/part; got != want {
			t.Errorf("%d bytes: got %d objects, want %d", size, got, want)
		}
		near := func() int { // mostly next to the edge of a block or an object
			edge := []int{0, block, part, size, r.IntN(size)}[r.IntN(5)]
			return max(0, min(size, edge+r.IntN(3)-1))
		}
		for range 20 {
			a, b := near(), near()
			offset, end := min(a, b), max(a, b)
			if got, err := read(t, f, size, offset, end); err != nil || !bytes.Equal(got, data[offset:end]) {
				t.Errorf("bytes %d to %d of %d: got %d bytes, %v", offset, end, size, len(got), err)
			}
		}
	}
}

// Objects that are stored must stay readable, so their names and content must not change.
func TestFormatIsStable(t *testing.T) {
	store, f := newFolder()
	if err := write(t, objectstore.NewUploader(), f, "s", []byte("hello")); err != nil {
		t.Fatal(err)
	}
	store.Change("cluster/task/s.000000", func(got []byte) []byte {
		if want := "hello\x4c\x7e\x56\x24"; string(got) != want {
			t.Errorf("got %q, want %q", got, want)
		}
		return got
	})
}

func TestDamageIsFound(t *testing.T) {
	const size = 2 * part
	data := random(size)
	for name, change := range map[string]func(own, other []byte) []byte{
		"a changed byte":           func(own, _ []byte) []byte { own[3*block]++; return own },
		"a missing end":            func(own, _ []byte) []byte { return own[:len(own)-1] },
		"another object's content": func(_, other []byte) []byte { return other },
	} {
		synctest.Test(t, func(t *testing.T) {
			store, f := newFolder()
			if err := write(t, objectstore.NewUploader(), f, "s", data); err != nil {
				t.Fatal(err)
			}
			var first []byte
			store.Change(store.Names()[0], func(b []byte) []byte { first = b; return b })
			store.Change(store.Names()[1], func(b []byte) []byte { return change(b, first) })
			if got, err := read(t, f, size, 0, size); !errors.Is(err, objectstore.ErrDamaged) || len(got) < part || !bytes.HasPrefix(data, got) {
				t.Errorf("%s: got %d bytes and %v, want the intact ones and then ErrDamaged", name, len(got), err)
			}
		})
	}
}

// flaky lets every other request hang. It also loses the answer to a request that has succeeded.
type flaky struct {
	objectstore.Store
	calls atomic.Int64
}

func (s *flaky) Create(ctx context.Context, name string, data []byte) error {
	if err := s.Store.Create(ctx, name, data); err != nil {
		return err
	}
	return io.ErrUnexpectedEOF
}

func (s *flaky) Read(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	if s.calls.Add(1)%2 == 1 {
		return nil, storetest.Hanging(ctx, "", "")
	}
	return s.Store.Read(ctx, name, offset, length)
}

func TestFailedRequestsAreRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, f := newFolder()
		f.Store = &flaky{Store: store}
		data := random(part + 1)
		if err := write(t, objectstore.NewUploader(), f, "s", data); err != nil {
			t.Fatal(err)
		}
		if got, err := read(t, f, len(data), 0, len(data)); err != nil || !bytes.Equal(got, data) {
			t.Errorf("got %d bytes, %v, want %d", len(got), err, len(data))
		}
	})
}

func TestAnOutageDelaysOnlyTheFirstUpload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, f := newFolder()
		store.Fail(storetest.Down)
		u := objectstore.NewUploader()
		// More uploads fail than there are buffers, so the last one shows that all were returned.
		for i, want := range []time.Duration{10, 1, 1, 1, 1, 1, 1, 1, 1, 1} {
			began := time.Now()
			err := write(t, u, f, "s", []byte("x"))
			if !errors.Is(err, objectstore.ErrStalled) || !strings.Contains(err.Error(), io.ErrClosedPipe.Error()) || time.Since(began) != want*time.Second {
				t.Errorf("upload %d: got %v after %s, want the store's error after %d s", i, err, time.Since(began), want)
			}
		}
		problem := u.Problem()
		store.Fail(nil)
		if err := write(t, u, f, "s", []byte("x")); err != nil || problem == nil || u.Problem() != nil {
			t.Errorf("got %v, and the problem %v before and %v afterwards, want one only before", err, problem, u.Problem())
		}
	})
}

func TestOneOwnerCannotHoldAllBuffers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, f := newFolder()
		store.Fail(func(ctx context.Context, _, _ string) error { return wait.Sleep(ctx, 3*time.Second) })
		u := objectstore.NewUploader()
		for err := error(nil); err == nil; {
			w := u.Writer(t.Context(), "greedy", f, "slow", 0)
			defer w.Discard()
			_, err = w.Write([]byte("x"))
		}
		if err := u.Problem(); err != nil {
			t.Errorf("an owner's wait for its own buffers counts as a failure of the store: %v", err)
		}
		if err := write(t, u, f, "s", []byte("x")); err != nil {
			t.Errorf("another owner: %v", err)
		}
	})
}

func FuzzValidName(f *testing.F) {
	for _, name := range []string{objectstore.NewName("stdout"), "../other/stdout-a", "a/b", "a.b", "a\x00b", ""} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		if objectstore.ValidName(name) && (name == "" || strings.ContainsAny(name, "/\\.%?#\x00 ")) {
			t.Errorf("%q is valid", name)
		}
	})
}
