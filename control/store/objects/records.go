package objects

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"google.golang.org/protobuf/proto"

	"ecs/control/state"
	"ecs/internal/objectstore"
	"ecs/internal/pki/seal"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

// The records of finished items are stored in bundles; see state.MovedResults. Each entry is a protobuf Task whose spec holds only the
// differences from the batch's spec. Entries are encrypted, because they contain the item's arguments and variables, and because agents can
// write to some stores. Stored data depends on this format.

// A RecordReader reads ahead, twice as much with each request, from firstWindow to largestWindow bytes.
const firstWindow, largestWindow = 32 << 10, 512 << 10

var errNoStore = errors.New("this control node lacks the setting object_store")

func boundToRecord(id task.ID) []byte { return []byte(id + " record") }

// RecordWriter writes one bundle of records. One goroutine at a time may use it, and must call Discard in the end.
type RecordWriter struct {
	box       *seal.Box
	at        *setting
	batch     *state.Batch
	sharedEnv map[string]bool
	to        *objectstore.Writer
	index     objectstore.BundleIndex
	bundle    task.Bundle
}

// WriteRecords begins a bundle of a batch's records. The bundle starts with the item at b.Ends[first].
func (s *Store) WriteRecords(ctx context.Context, b *state.Batch, first int) (*RecordWriter, error) {
	at := s.current()
	if !s.usable(at) {
		return nil, errNoStore
	}
	w := &RecordWriter{box: s.cfg.Seal, at: at, batch: b, sharedEnv: make(map[string]bool), bundle: task.Bundle{Name: objectstore.NewName("results"), First: first}}
	for _, variable := range b.Template.Spec.Env {
		w.sharedEnv[variable] = true
	}
	// The buffer is not charged to the batch's owner, or that owner's uploads could delay the results of all batches.
	w.to = s.uploader.Writer(ctx, "", folderIn(at.store, s.snapshot(), b.ID()), w.bundle.Name, 0)
	return w, nil
}

// Add adds the next record. t is nil if the item has none.
func (w *RecordWriter) Add(t *task.Task) error {
	if t != nil {
		own := *t
		own.Spec = task.Spec{Command: t.Spec.Command[len(w.batch.Template.Spec.Command):], StdinSize: t.Spec.StdinSize,
			Env: slices.DeleteFunc(slices.Clone(t.Spec.Env), func(v string) bool { return w.sharedEnv[v] })}
		if !slices.Equal(t.Spec.SecretEnvNames, w.batch.Template.Spec.SecretEnvNames) {
			own.Spec.SecretEnvNames = t.Spec.SecretEnvNames
		}
		if t.Spec.HostsVersion > 0 {
			own.Spec.AllowHosts, own.Spec.HostsVersion = t.Spec.AllowHosts, t.Spec.HostsVersion
		}
		entry, err := proto.Marshal(wire.FromTask(&own))
		if err == nil {
			entry, err = w.box.Seal(entry, boundToRecord(t.ID))
		}
		if err == nil {
			_, err = w.to.Write(entry)
		}
		if err != nil {
			return fmt.Errorf("write the record of %s: %w", t.ID, err)
		}
		w.bundle.Bytes += int64(len(entry))
	}
	w.index.Add(w.bundle.Bytes)
	return nil
}

// Close returns the bundle when the store has all of it.
func (w *RecordWriter) Close() (task.Bundle, error) {
	w.bundle.Count, w.bundle.Bytes = w.index.Count(), w.bundle.Bytes+int64(len(w.index))
	_, err := w.to.Write(w.index)
	if err == nil {
		err = w.to.Close()
	}
	if err == nil {
		err = w.at.unchanged()
	}
	return w.bundle, err
}

// Discard frees the memory. Objects that no command refers to stay until their batch is deleted.
func (w *RecordWriter) Discard() { w.to.Discard() }

// RecordReader reads the records of one bundle. Reading them in order takes few requests. It must not be used concurrently.
type RecordReader struct {
	box    *seal.Box
	folder objectstore.Folder
	batch  *state.Batch
	bundle task.Bundle

	offsets  []int64 // nil: they have not been read
	window   []byte  // the last bytes that were read
	windowAt int64
	// lost is the error for the bytes from lostAt to lostEnd. A further request for them would take long, and fail too.
	lost            error
	lostAt, lostEnd int64
}

// ReadRecords returns a reader of one of a batch's bundles. It makes no request before it is used.
func (s *Store) ReadRecords(b *state.Batch, bundle task.Bundle) (*RecordReader, error) {
	folder, ok := s.Folder(b.ID())
	if !ok {
		return nil, errNoStore
	}
	return &RecordReader{box: s.cfg.Seal, folder: folder, batch: b, bundle: bundle}, nil
}

// IsLost reports whether an error means that the store works, but lacks an object or has a damaged one.
func IsLost(err error) bool {
	return errors.Is(err, objectstore.ErrNotFound) || errors.Is(err, objectstore.ErrDamaged)
}

// Has reports whether the bundle covers the given index into Batch.Ends. r may be nil.
func (r *RecordReader) Has(end int) bool {
	return r != nil && r.bundle.First <= end && end < r.bundle.End()
}

// Get returns the record for an index for which Has is true, or nil if that item had none. The errors are
// those of objectstore.Reader.Next.
func (r *RecordReader) Get(ctx context.Context, end int) (*task.Task, error) {
	entry, err := r.entry(ctx, end-r.bundle.First)
	if len(entry) == 0 {
		return nil, err
	}
	id := r.batch.ItemID(r.batch.Ends[end].Index())
	var m ecsv1.Task
	plain, err := r.box.Open(entry, boundToRecord(id))
	if err == nil {
		err = proto.Unmarshal(plain, &m)
	}
	if err != nil {
		return nil, fmt.Errorf("decrypt the record of %s; check that all control nodes have the same seal key: %w", id, err)
	}
	t := wire.ToTask(&m)
	own := t.Spec
	t.Spec = r.batch.ItemSpec(state.StartedItem{Args: own.Command, Env: own.Env, SecretEnvNames: own.SecretEnvNames})
	t.Spec.StdinSize = own.StdinSize
	if own.HostsVersion > 0 {
		t.Spec.AllowHosts, t.Spec.HostsVersion = own.AllowHosts, own.HostsVersion
	}
	return t, nil
}

// lacks reports whether Get fails for an index.
func (r *RecordReader) lacks(ctx context.Context, end int) bool {
	_, err := r.Get(ctx, end)
	return err != nil
}

// entry returns the bytes of the bundle's i-th entry, which are valid until the next call.
func (r *RecordReader) entry(ctx context.Context, i int) (_ []byte, err error) {
	if r.offsets == nil {
		if r.lost != nil {
			return nil, r.lost
		}
		if r.offsets, err = r.folder.Offsets(ctx, r.bundle, r.bundle.First, r.bundle.Count); err != nil {
			r.noteLoss(err, 0)
			return nil, err
		}
	}
	from, to := r.offsets[i], r.offsets[i+1]
	inWindow := func() bool { return r.windowAt <= from && to <= r.windowAt+int64(len(r.window)) }
	switch {
	case from == to:
		return nil, nil
	case to-from > objectstore.PartBytes: // no record is that large
		return nil, objectstore.ErrDamaged
	case from < r.lostEnd && r.lostAt < to:
		return nil, r.lost
	case !inWindow():
		if err := r.readWindow(ctx, from, to); !inWindow() {
			return nil, err
		}
	}
	return r.window[from-r.windowAt : to-r.windowAt], nil
}

// readWindow reads a range and some bytes after it. After an error, the window has the bytes before the fault.
func (r *RecordReader) readWindow(ctx context.Context, from, to int64) error {
	ahead := min(max(firstWindow, 2*int64(len(r.window))), largestWindow)
	to = max(to, min(from+ahead, r.offsets[r.bundle.Count]))
	content := r.folder.Reader(ctx, r.bundle.Name, r.bundle.Bytes, from, to)
	defer content.Close()
	window := slices.Grow(r.window[:0], int(to-from))[:to-from]
	n, err := io.ReadFull(content, window)
	r.window, r.windowAt = window[:n], from
	r.noteLoss(err, from+int64(n))
	return err
}

func (r *RecordReader) noteLoss(err error, at int64) {
	if IsLost(err) {
		r.lost, r.lostAt, r.lostEnd = err, at, at-at%objectstore.BlockBytes+objectstore.BlockBytes
	}
}
