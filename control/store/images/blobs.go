package images

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"ecs/control/state"
	"ecs/control/store/images/layer"
	"ecs/control/store/objects"
	"ecs/internal/objectstore"
	"ecs/internal/shares"
	"ecs/internal/task"
	"ecs/proto/api"
)

const (
	// allUploads is how many blobs the owners together may be sending to this node; see package shares.
	allUploads = 64
	// turnWithin is how long an upload or a download waits for a slot while its owner's other transfers are in progress.
	turnWithin = 10 * time.Second
	// findsAtOnce and findWithin limit the check that the store has the blobs of one image.
	findsAtOnce = 16
	findWithin  = 10 * time.Second
)

var errBusy = &task.Error{Code: task.CodeBusy, Message: "this node is receiving too many layers and files of the caller's team or key at once; try again"}

// blobStore reads and writes blobs in the object store, and records them in the replicated state.
type blobStore struct {
	state   State
	store   *objects.Store
	log     *slog.Logger
	uploads *shares.Pool
	// cores limits how many layers are being unpacked at the same moment. One owner gets half of the node's cores, so
	// that heartbeats and other callers are not delayed.
	cores *shares.Pool
	// unasked is nil unless the blobs are those of a pause by default.
	unasked *UnaskedRoom
}

func newBlobStore(s State, store *objects.Store, log *slog.Logger) *blobStore {
	const twoOwners = 3 // the smallest pool that gives each of two owners a core
	return &blobStore{state: s, store: store, log: log,
		uploads: shares.NewPool(allUploads), cores: shares.NewPool(int64(max(twoOwners, runtime.GOMAXPROCS(0))))}
}

// put stores a blob for the owner, and returns its digest. The callback writes the content and returns its metadata. After an error the
// upload is removed, or expires if this node cannot reach the leader.
func (s *blobStore) put(ctx context.Context, owner string, write func(io.Writer) (state.Blob, error)) (digest string, err error) {
	if !awaitTurn(ctx, s.uploads, owner) {
		return "", errBusy
	}
	defer s.uploads.Release(owner, 1)
	id, url := objectstore.NewName("image"), s.store.URL()
	ctx = context.WithoutCancel(ctx) // a cancelled request could create its object after the folder's deletion
	if err := s.state.Change(ctx, state.BeginBlob{ID: id, Owner: owner}, "begin the upload of an image"); err != nil {
		return "", err
	}
	defer func() {
		if err != nil {
			_ = s.state.Change(ctx, state.ForgetBlobs{IDs: []string{id}, OnlyUploads: true}, "remove a failed upload")
		}
	}()
	upload := s.store.Begin(ctx, owner, task.ID(id), objects.BlobStream)
	defer upload.Close() // after an error, the objects are deleted with their folder
	limited, release := s.withinLimit(upload, owner)
	defer release()
	b, err := write(limited)
	if err == nil {
		err = upload.Finish()
	}
	switch {
	case errors.Is(err, objects.ErrBusy):
		return "", errBusy
	case errors.Is(err, objectstore.ErrStalled):
		return "", s.writeFails(ctx, err)
	case s.store.URL() != url || errors.Is(err, objects.ErrNoStore):
		return "", &task.Error{Code: task.CodeBusy, Message: "the cluster's object store was changed during the upload; try again"}
	case err != nil:
		return "", err
	}
	if b.TarBytes > 0 && s.state.Snapshot().LogVersion() < state.LogVersionZstd {
		return "", state.ErrLogVersionPending("storing a layer that is compressed with zstd")
	}
	if err := fitHoles(s.state.Snapshot(), &b); err != nil {
		return "", err
	}
	b.ID, b.Owner, b.Bytes, b.Unasked = id, owner, upload.Size(), s.unasked != nil
	return b.Digest, s.state.Change(ctx, state.FinishBlob{Blob: b}, "finish the upload of an image")
}

// putLayer validates and stores a compressed layer. The callback receives the digest of the uncompressed tar, and returns the digest to
// store the layer under, or an error to reject the layer. It is nil for the changes of a task.
func (s *blobStore) putLayer(ctx context.Context, owner string, from io.Reader, name func(digest string) (string, error)) (string, error) {
	return s.put(ctx, owner, func(to io.Writer) (state.Blob, error) {
		paced := &pacedCopy{ctx: ctx, cores: s.cores, owner: owner, from: from, to: to}
		defer paced.release()
		l, err := layer.Copy(paced, paced, api.MaxImageBytes)
		if err == nil && name != nil {
			l.Digest, err = name(l.Digest)
		}
		return state.Blob{Digest: l.Digest, Unpacked: l.Unpacked, DiffID: l.DiffID, StoredDigest: l.StoredDigest, TarBytes: l.TarBytes,
			Holes: l.Holes, Changes: name == nil && s.state.Snapshot().LogVersion() >= state.LogVersionZstd}, err
	})
}

// withinLimit returns a writer that fails as soon as a blob cannot be stored for lack of room. release must be called
// when the upload has ended.
func (s *blobStore) withinLimit(to io.Writer, owner string) (limited io.Writer, release func()) {
	if s.unasked == nil {
		return s.withinCeiling(to, owner), func() {}
	}
	w := &unaskedWriter{to: to, room: s.unasked, owner: owner}
	return w, w.release
}

// withinCeiling returns a writer that fails as soon as a blob cannot fit below the owner's ceiling on stored bytes.
func (s *blobStore) withinCeiling(to io.Writer, owner string) io.Writer {
	sn := s.state.Snapshot()
	room, refusal := sn.RoomForImages(owner)
	if refusal == nil {
		return to
	}
	for b := range sn.Images().BlobsOf(owner) {
		if b.Lost { // this upload may replace the lost blob
			room += b.Bytes
		}
	}
	return &limitedWriter{to: to, room: room, refusal: refusal}
}

// missing returns the digests whose content the owner has to upload, without duplicates. It checks the object store as well as the state,
// because a state that was restored from a backup may list blobs that have since been deleted.
func (s *blobStore) missing(ctx context.Context, owner string, digests []string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, findWithin)
	defer cancel()
	all, missing := s.state.Snapshot().Images(), make([]string, len(digests))
	var finds errgroup.Group
	finds.SetLimit(findsAtOnce)
	for i, digest := range digests {
		switch b := all.Blob(owner, digest); {
		case slices.Index(digests, digest) < i:
		case b == nil || b.Lost:
			missing[i] = digest
		default:
			finds.Go(func() error {
				found, err := s.find(ctx, b)
				if !found {
					missing[i] = digest
				}
				return err
			})
		}
	}
	if err := finds.Wait(); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(missing, func(digest string) bool { return digest == "" }), nil
}

// find reports whether the store has all objects of a blob.
func (s *blobStore) find(ctx context.Context, b *state.Blob) (bool, error) {
	folder, ok := s.store.Folder(task.ID(b.ID))
	if !ok {
		return false, errNoStore
	}
	switch err := folder.FindByList(ctx, objects.BlobStream, b.Bytes); {
	case objects.IsLost(err):
		return false, s.lose(ctx, b, err)
	case err != nil:
		return false, s.storeFails(ctx, err)
	}
	return true, nil
}

// read passes a blob to the callback in chunks, starting at offset. A chunk is valid only until the callback returns.
func (s *blobStore) read(ctx context.Context, b *state.Blob, offset int64, take func([]byte) error) error {
	folder, ok := s.store.Folder(task.ID(b.ID))
	if !ok {
		return errNoStore
	}
	r := folder.Reader(ctx, objects.BlobStream, b.Bytes, offset, b.Bytes)
	defer r.Close()
	for {
		data, err := r.Next()
		switch {
		case err == io.EOF && b.Lost && offset == 0: // an operator has put its objects back
			return s.state.Change(ctx, state.FindBlob{ID: b.ID}, "record that a part of an image is intact again")
		case err == io.EOF:
			return nil
		case objects.IsLost(err):
			return errors.Join(err, s.lose(ctx, b, err))
		case err != nil:
			return s.storeFails(ctx, err)
		}
		if err := take(data); err != nil {
			return err
		}
	}
}

// lose records that a blob is lost, so that the next push sends it again.
func (s *blobStore) lose(ctx context.Context, b *state.Blob, why error) error {
	if now := s.state.Snapshot().Images().BlobByID(b.ID); now == nil || now.Lost {
		return nil
	}
	s.log.Error("a part of a stored image is lost, so its owner has to push it again", "owner", b.Owner, "digest", b.Digest, "err", why)
	return s.state.Change(ctx, state.LoseBlob{ID: b.ID}, "record that a part of an image is lost")
}

// writeFails is like storeFails for a write, which the store may have refused because it is full.
func (s *blobStore) writeFails(ctx context.Context, cause error) error {
	if !s.store.RefusedRecently() {
		return s.storeFails(ctx, cause)
	}
	s.log.Warn("the object store is full or refuses writes, so a layer cannot be stored", "err", cause)
	const message = "the cluster's object store is full or refuses writes: delete batches, tasks or images and try " +
		`again, or ask an operator to follow the runbook "The object store is full"`
	return &task.Error{Code: task.CodeStoreFails, Message: message}
}

// storeFails logs an object store error, and returns a generic error for the client, because the original would reveal the blob's id.
func (s *blobStore) storeFails(ctx context.Context, cause error) error {
	if errors.Is(ctx.Err(), context.Canceled) {
		return fmt.Errorf("use the object store: %w", ctx.Err())
	}
	s.log.Warn("the object store fails, so a stored image cannot be read or written", "err", cause)
	return &task.Error{Code: task.CodeStoreFails, Message: "the cluster's object store fails: try again later, or ask an operator to run `ecsctl doctor`"}
}
