package objects

import (
	"context"
	"errors"
	"io"
	"iter"
	"strings"

	"ecs/control/state"
	"ecs/internal/objectstore"
	"ecs/internal/task"
)

// dirOf returns the directory of a cluster. Its name is the cluster's unique identity, so that clusters
// can share a bucket without deleting each other's objects.
func dirOf(sn *state.Snapshot) string { return sn.Cluster() + "/" }

// BlobStream is the name of the only stream in the folder of a state.Blob.
const BlobStream = "blob"

// folderIn returns the folder of a task or batch in a store.
func folderIn(store objectstore.Store, sn *state.Snapshot, id task.ID) objectstore.Folder {
	if sn.CopyOf() != "" {
		store = inherited{Store: store, own: dirOf(sn), original: sn.CopyOf() + "/"}
	}
	return objectstore.Folder{Store: store, Path: dirOf(sn) + string(id)}
}

// inherited is the store of a cluster that was restored as a copy. Read falls back to the original cluster's directory for objects that the
// copy lacks. No other method uses that directory, so the copy cannot change it.
type inherited struct {
	objectstore.Store
	own, original string
}

// Read implements objectstore.Store.
func (s inherited) Read(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	content, ownErr := s.Store.Read(ctx, name, offset, length)
	if !absent(ownErr) {
		return content, ownErr
	}
	content, err := s.Store.Read(ctx, s.original+strings.TrimPrefix(name, s.own), offset, length)
	if absent(err) {
		return nil, ownErr // the copy's directory shows whether the store is mounted
	}
	return content, err
}

func absent(err error) bool {
	return errors.Is(err, objectstore.ErrNotFound) || errors.Is(err, objectstore.ErrNoDirectory)
}

// storedStream is a stream or tar that the state expects in the store.
type storedStream struct {
	of    task.ID
	name  string
	bytes int64
}

// storedStreams iterates over everything that the state expects in the store, except for moved results. It decodes each record.
func storedStreams(sn *state.Snapshot) iter.Seq[storedStream] {
	return func(yield func(storedStream) bool) {
		for b := range sn.Images().Blobs() {
			if b.Digest != "" && !yield(storedStream{task.ID(b.ID), BlobStream, b.Bytes}) {
				return
			}
		}
		for b := range sn.BatchesAndInputs() {
			for _, f := range b.ItemFiles {
				if !yield(storedStream{b.ID(), f.Name, f.Bytes}) {
					return
				}
			}
			if f := b.Template.StoredFiles; f != nil && !yield(storedStream{b.ID(), f.Name, f.Bytes}) {
				return
			}
		}
		for t := range sn.Newest(0) {
			if f := t.StoredFiles; f != nil && t.Batch == "" && t.Result == nil && !yield(storedStream{t.ID, f.Name, f.Bytes}) {
				return
			}
			for _, st := range resultStreams(t) {
				if !yield(st) {
					return
				}
			}
		}
	}
}

// resultStreams returns the streams of a task's result and earlier attempts that are in the store. t may be nil or unfinished.
func resultStreams(t *task.Task) (streams []storedStream) {
	if t == nil {
		return nil
	}
	for held := range t.AllOutput() {
		for _, kind := range []string{task.StreamStdout, task.StreamStderr, task.StreamOutputs} {
			if st := held.Result.Stream(kind); st.Stored != "" {
				streams = append(streams, storedStream{t.ID, st.Stored, st.Kept})
			}
		}
	}
	return streams
}
