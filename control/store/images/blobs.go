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
	// turnWithin is how long an upload or a download waits for others of its owner to end.
	turnWithin = 10 * time.Second
	// findsAtOnce and findWithin limit the check that the store has the blobs of one image.
	findsAtOnce = 16
	findWithin  = 10 * time.Second
)

var errBusy = &task.Error{Code: task.CodeBusy, Message: "this node is receiving too many layers and files of the caller's team or key at once; try again"}

// blobStore writes blobs to the object store and reads them, and keeps the state in step with that.
type blobStore struct {
	state   State
	store   *objects.Store
	log     *slog.Logger
	uploads *shares.Pool
	// cores limits how many layers are being unpacked at the same moment. One owner gets half of the node's cores, so
	// that heartbeats and other callers are not delayed.
	cores *shares.Pool
}

func newBlobStore(s State, store *objects.Store, log *slog.Logger) *blobStore {
	const twoOwners = 3 // the smallest pool in which each of two owners gets one
	return &blobStore{state: s, store: store, log: log,
		uploads: shares.NewPool(allUploads), cores: shares.NewPool(int64(max(twoOwners, runtime.GOMAXPROCS(0))))}
}

// put stores what write writes as a blob of the owner, and returns its digest. write describes the content. After an
// error the upload is removed, or expires if this node cannot reach the leader.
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
	b, err := write(s.withinCeiling(upload, owner))
	if err == nil {
		err = upload.Finish()
	}
	switch {
	case errors.Is(err, objects.ErrBusy):
		return "", errBusy
	case errors.Is(err, objectstore.ErrStalled):
		return "", s.storeFails(ctx, err)
	case s.store.URL() != url || errors.Is(err, objects.ErrNoStore):
		return "", &task.Error{Code: task.CodeBusy, Message: "the cluster's object store was changed during the upload; try again"}
	case err != nil:
		return "", err
	}
	b.ID, b.Owner, b.Bytes = id, owner, upload.Size()
	return b.Digest, s.state.Change(ctx, state.FinishBlob{Blob: b}, "finish the upload of an image")
}

// putLayer checks and stores a layer that is compressed with gzip. name gets the digest of its tar, and returns the
// digest under which it is stored, or refuses it.
func (s *blobStore) putLayer(ctx context.Context, owner string, from io.Reader, name func(digest string) (string, error)) (string, error) {
	return s.put(ctx, owner, func(to io.Writer) (state.Blob, error) {
		paced := &pacedCopy{ctx: ctx, cores: s.cores, owner: owner, from: from, to: to}
		defer paced.release()
		l, err := layer.Copy(paced, paced, api.MaxImageBytes)
		if err == nil {
			l.Digest, err = name(l.Digest)
		}
		return state.Blob{Digest: l.Digest, Unpacked: l.Unpacked, DiffID: l.DiffID, StoredDigest: l.StoredDigest}, err
	})
}

// withinCeiling returns a writer that fails as soon as a blob cannot fit below the owner's ceiling on stored bytes.
func (s *blobStore) withinCeiling(to io.Writer, owner string) io.Writer {
	sn := s.state.Snapshot()
	room, refusal := sn.RoomForImages(owner)
	if refusal == nil {
		return to
	}
	for b := range sn.Images().BlobsOf(owner) {
		if b.Lost { // the upload may be the one that replaces it
			room += b.Bytes
		}
	}
	return &limitedWriter{to: to, room: room, refusal: refusal}
}

// missing returns those of the digests whose content the owner has to send, each once. It also asks the store, because a
// state that was restored from a backup may name blobs that have been deleted since.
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

// read passes a blob from an offset on to take. The bytes are valid until take returns.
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

// storeFails logs an error of the store, and returns one for the caller. The store's own would reveal the blob's id.
func (s *blobStore) storeFails(ctx context.Context, cause error) error {
	if errors.Is(ctx.Err(), context.Canceled) {
		return fmt.Errorf("use the object store: %w", ctx.Err())
	}
	s.log.Warn("the object store fails, so a stored image cannot be read or written", "err", cause)
	return &task.Error{Code: task.CodeStoreFails, Message: "the cluster's object store fails: try again later, or ask an operator to run `ecsctl doctor`"}
}
