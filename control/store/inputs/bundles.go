package inputs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"

	"ecs/control/state"
	"ecs/control/store/objects"
	"ecs/internal/objectstore"
	"ecs/internal/task"
)

// KeepForItems stores the tars of consecutive batch items as one bundle. The parameter first is the index of the first tar's item. Items
// that already have their files are skipped. ctx is as for Begin. An error comes from the iterator or is as for Upload.Commit, or is a
// *task.Error if the tars do not match the items.
func (k *Keeper) KeepForItems(ctx context.Context, b *state.Batch, first int, tars iter.Seq2[io.Reader, error]) error {
	bundle := task.Bundle{First: b.ItemFilesStored()}
	if first > bundle.First {
		return badRequest("the files must arrive in the order of the items: continue with first=%d", bundle.First)
	}
	u := k.Begin(ctx, b.Template)
	defer u.Close()
	var index objectstore.BundleIndex
	next := first
	for tar, err := range tars {
		switch {
		case err != nil:
			return err
		case next == b.Items:
			return badRequest("the request has a tar for item %d, but the last item of the batch is %d", next, b.Items-1)
		case next >= bundle.First:
			if err := u.add(tar, func(b *state.Batch) bool { return b.StopAs == "" }); err != nil {
				return err
			}
			index.Add(u.stream.Size())
		}
		next++
	}
	if index.Count() == 0 {
		return nil
	}
	_, _ = u.Write(index) // never fails
	bundle.Name, bundle.Bytes, bundle.Count = u.name, u.stream.Size(), index.Count()
	if err := u.record(state.NoteItemFiles{Batch: b.ID(), Bundle: bundle}); err != nil {
		return err
	}
	recorded, _ := k.log.Snapshot().BatchOrInput(b.ID()).FindItemFiles(bundle.End() - 1)
	u.inUse = recorded == bundle
	return nil
}

func badRequest(format string, args ...any) error {
	return &task.Error{Code: task.CodeBadRequest, Message: fmt.Sprintf(format, args...)}
}

// itemTar reads the tar of one item from its bundle. It makes no request before it is read.
type itemTar struct {
	ctx    context.Context
	folder objectstore.Folder
	bundle task.Bundle
	index  int
	from   *objectstore.Reader // nil until the tar has been found in the bundle
}

// openItemTar returns the tar of an item of the batch that holds the files. The caller must close it.
func (k *Keeper) openItemTar(ctx context.Context, holder task.ID, index int) (*itemTar, error) {
	folder, ok := k.store.Folder(holder)
	if !ok {
		return nil, unreadable{objects.ErrNoStore}
	}
	bundle, ok := k.log.Snapshot().BatchOrInput(holder).FindItemFiles(index)
	if !ok {
		return nil, unreadable{objectstore.ErrNotFound}
	}
	return &itemTar{ctx: ctx, folder: folder, bundle: bundle, index: index}, nil
}

func (r *itemTar) Read(p []byte) (int, error) {
	if r.from == nil {
		offsets, err := r.folder.Offsets(r.ctx, r.bundle, r.index, 1)
		if err != nil {
			return 0, unreadable{err}
		}
		r.from = r.folder.Reader(r.ctx, r.bundle.Name, r.bundle.Bytes, offsets[0], offsets[1])
	}
	n, err := r.from.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		err = unreadable{err}
	}
	return n, err
}

func (r *itemTar) close() {
	if r.from != nil {
		_ = r.from.Close() // never fails
	}
}
