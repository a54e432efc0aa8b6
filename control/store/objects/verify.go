package objects

import (
	"cmp"
	"context"
	"errors"
	"io"
	"iter"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"ecs/control/state"
	"ecs/internal/objectstore"
	"ecs/internal/pki/seal"
	"ecs/internal/task"
)

// blobsAtOnce is how many blobs a Verifier checks at the same time.
const blobsAtOnce = 16

// Verifier compares a saved state with an object store, which it only reads. Its methods fail if the store does.
type Verifier struct {
	Store objectstore.Store
	State *state.Snapshot
}

// Needed reports whether a state refers to any object.
func Needed(sn *state.Snapshot) bool {
	for range storedStreams(sn) {
		return true
	}
	for range bundles(sn) {
		return true
	}
	return false
}

// LostBlobs returns the IDs of the blobs in use that are missing or damaged. With read it verifies the checksums of
// all their bytes. Otherwise it only looks them up.
func (v Verifier) LostBlobs(ctx context.Context, read bool) (map[string]bool, error) {
	var mu sync.Mutex
	lost := make(map[string]bool)
	checks, running := errgroup.WithContext(ctx)
	checks.SetLimit(blobsAtOnce)
	for b := range v.State.Images().Blobs() {
		if b.Digest == "" || b.Unused() {
			continue
		}
		checks.Go(func() error {
			if err := v.checkBlob(running, b, read); !IsLost(err) {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			lost[b.ID] = true
			return nil
		})
	}
	return lost, checks.Wait()
}

func (v Verifier) checkBlob(ctx context.Context, b *state.Blob, read bool) error {
	folder := folderIn(v.Store, v.State, task.ID(b.ID))
	if !read {
		return folder.FindByList(ctx, BlobStream, b.Bytes)
	}
	return readStream(ctx, folder, BlobStream, b.Bytes)
}

// readStream reads a whole stream, which verifies its checksums.
func readStream(ctx context.Context, folder objectstore.Folder, name string, bytes int64) error {
	content := folder.Reader(ctx, name, bytes, 0, bytes)
	defer content.Close()
	_, err := io.Copy(io.Discard, content)
	return err
}

// Streams is the result of CheckStreams.
type Streams struct {
	All, Missing int
	// Unread is how many streams were only looked up.
	Unread int
	// Damaged has the ID of the task or batch of each damaged stream, sorted. These streams do not count as missing.
	Damaged []task.ID
}

// CheckStreams counts the stored results, input files and bundles of records. It verifies the checksums of all bundles,
// and of up to readBytes of the other streams. It only looks up the rest. The box decrypts the records.
func (v Verifier) CheckStreams(ctx context.Context, box *seal.Box, readBytes int64) (Streams, error) {
	var mu sync.Mutex
	var found Streams
	// count returns the error of a check if that says nothing about the stream.
	count := func(of task.ID, err error) error {
		mu.Lock()
		defer mu.Unlock()
		found.All++
		switch {
		case errors.Is(err, objectstore.ErrNotFound):
			found.Missing++
		case errors.Is(err, objectstore.ErrDamaged):
			found.Damaged = append(found.Damaged, of)
		default:
			return err
		}
		return nil
	}
	checks, ctx := errgroup.WithContext(ctx)
	checks.SetLimit(lookupsAtOnce)
	check := func(st storedStream) {
		read := st.bytes <= readBytes
		if read {
			readBytes -= st.bytes
		} else {
			found.Unread++
		}
		checks.Go(func() error { return count(st.of, v.checkStream(ctx, st, read)) })
	}
	for st := range storedStreams(v.State) {
		if st.name != BlobStream {
			check(st)
		}
	}
	var failure error
	for b, m := range bundles(v.State) {
		err := v.readBundle(ctx, box, b, m, check)
		failure = count(b.ID(), err)
		if failure != nil {
			break
		}
	}
	if err := cmp.Or(checks.Wait(), failure); err != nil {
		return Streams{}, err
	}
	slices.Sort(found.Damaged)
	return found, nil
}

func (v Verifier) checkStream(ctx context.Context, st storedStream, read bool) error {
	folder := folderIn(v.Store, v.State, st.of)
	if read {
		return readStream(ctx, folder, st.name, st.bytes)
	}
	return folder.Find(ctx, st.name, st.bytes)
}

// readBundle reads all records of a bundle, and calls do for the streams that they refer to. It goes on after a record
// that is lost, and then returns that record's error.
func (v Verifier) readBundle(
	ctx context.Context, box *seal.Box, b *state.Batch, m state.MovedResults, do func(storedStream),
) error {
	records := &RecordReader{box: box, folder: folderIn(v.Store, v.State, b.ID()), batch: b, bundle: m.Bundle}
	var lost error
	for i := m.First; i < m.End(); i++ {
		t, err := records.Get(ctx, i)
		if err != nil && !IsLost(err) {
			return err
		}
		lost = cmp.Or(lost, err)
		for _, st := range resultStreams(t) {
			do(st)
		}
	}
	return lost
}

// BatchesWithoutRecords returns the batches that lack a bundle of records, sorted. It only looks the bundles up.
func (v Verifier) BatchesWithoutRecords(ctx context.Context) ([]task.ID, error) {
	var mu sync.Mutex
	lacking := make(map[task.ID]bool)
	lookups, ctx := errgroup.WithContext(ctx)
	lookups.SetLimit(blobsAtOnce)
	for b, m := range bundles(v.State) {
		lookups.Go(func() error {
			if err := v.checkStream(ctx, storedStream{b.ID(), m.Name, m.Bytes}, false); !IsLost(err) {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			lacking[b.ID()] = true
			return nil
		})
	}
	err := lookups.Wait()
	return slices.Sorted(maps.Keys(lacking)), err
}

// bundles iterates over the bundles of records that the state expects in the store.
func bundles(sn *state.Snapshot) iter.Seq2[*state.Batch, state.MovedResults] {
	return func(yield func(*state.Batch, state.MovedResults) bool) {
		for b := range sn.Batches() {
			for _, m := range b.Moved {
				if !yield(b, m) {
					return
				}
			}
		}
	}
}
