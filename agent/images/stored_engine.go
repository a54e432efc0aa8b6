package images

import (
	"bufio"
	"context"
	"errors"
	"io"
	"strings"
	"time"

	"ecs/agent/images/blobs"
	"ecs/agent/runtime"
	"ecs/internal/tarfile/packed"
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

// These constants say how long Docker may continue to load an image. loadGrace counts from the cancellation of the
// download, and stopGrace from the moment when the agent is told to stop. The agent avoids cancelling the request to
// Docker, because that can leave files behind (see storedImages.send).
const loadGrace, stopGrace = 10 * time.Minute, 5 * time.Second

// loadIntoEngine downloads a stored image and loads it into Docker, for containers that Docker starts. The method
// unpack is its counterpart for containers that the agent starts itself.
func (s *storedImages) loadIntoEngine(ctx context.Context, q Request, m *ecsv1.ImageManifest, base runtime.Origin, persist func()) (image runtime.StoredImage, fetched int64, err error) {
	engine, err := s.cfg.Store.PullSettings(ctx)
	if err != nil {
		return image, 0, err
	}
	for _, l := range m.GetLayers() {
		if engine.NoZstd && l.GetTarBytes() > 0 {
			l.Digest = l.GetDiffId()
		}
	}
	// Images with the same lowest layer are loaded one after the other. Docker reuses a layer only from an image that
	// is completely loaded, so parallel loads would each download the shared layers.
	release, err := s.unpacker.claims.Await(ctx, m.GetLayers()[0].GetId())
	if err != nil {
		return image, 0, err
	}
	defer release()
	end, err := s.turns.take(ctx, q.Owner)
	if err != nil {
		return image, 0, err
	}
	defer end()
	persist()
	began, has := time.Now(), s.loaded.begin(q.Key, q.Owner, m.GetLayers(), base.DiffIDs)
	defer func() { s.loaded.end(q.Key, q.Ref, err == nil) }()
	if has.layers > 0 && has.layers >= len(m.GetLayers())-1 {
		// Other images with the same lowest layer are waiting until this image is loaded, so that they can reuse its
		// layers. Further waiting would gain them little, so let them go ahead now. Docker lacks at most the top layer
		// of this image, and images rarely share a top layer.
		release()
	}
	fetched, err = s.load(ctx, q, m, has)
	if errors.As(err, new(loadError)) && has.layers > 0 && ctx.Err() == nil {
		// The first try left out the layers that Docker seemed to have. Somebody may have removed those layers from
		// Docker, so the second try sends all layers.
		s.loaded.borrowNothing(q.Key)
		fetched, err = s.load(ctx, q, m, reuse{})
	}
	if err != nil {
		return image, 0, err
	}
	if image, err = s.cfg.Store.Inspect(context.WithoutCancel(ctx), s.tag(q.Key)); err != nil {
		return image, 0, errors.New("the engine does not show the image that it has just loaded")
	}
	_, digest, _ := strings.Cut(q.Ref, "@")
	s.damage.Fetched(image.ID, s.tag(q.Key), digest, began)
	return image, fetched, nil
}

// loadError means that Docker has refused an image archive, perhaps before reading all of it.
type loadError struct{ error }

func (e loadError) Unwrap() error { return e.error }

// load streams an image from the control nodes to the engine, and skips the layers that the engine already has. It
// returns the total size of the fetched layers.
func (s *storedImages) load(ctx context.Context, q Request, m *ecsv1.ImageManifest, has reuse) (fetched int64, err error) {
	// The engine keeps the compressed layers at least until it has unpacked them, so both forms need disk space.
	var needed int64
	for _, l := range m.GetLayers()[has.layers:] {
		fetched, needed = fetched+l.GetBytes(), needed+sizeInArchive(l)+l.GetUnpacked()
	}
	return fetched, s.downloads.run(ctx, q, fixed(needed), func(download context.Context, _ func(int64, int64)) error {
		sent := new(counter)
		defer s.meters.show(downloadKey{name: string(q.Key)}, func() (done, total int64) { return sent.Load(), fetched })()
		return s.send(download, q.Key, m, has, sent)
	})
}

// send downloads the layers that Docker lacks, and streams them to Docker as an image archive. The caller must already
// have reserved the disk space.
//
// If the download fails or is cancelled, send truncates the archive, so that Docker rejects it. send cancels the
// request to Docker only as a last resort, because Docker's containerd image store keeps the files of a cancelled
// request for 24 hours, and pruning does not free them.
func (s *storedImages) send(download context.Context, key task.ImageKey, m *ecsv1.ImageManifest, has reuse, sent *counter) error {
	ctx, cancel := context.WithCancel(s.aborted)
	defer cancel()
	defer context.AfterFunc(download, func() { time.AfterFunc(loadGrace, cancel) })()

	writing, stop := context.WithCancel(download)
	defer stop()
	archive, w := io.Pipe()
	written := make(chan error, 1)
	go func() {
		written <- writeArchive(w, s.tag(key), m, has, func(to io.Writer, l *ecsv1.ImageManifest_Layer) error { return s.copyLayer(writing, to, l, sent) })
		_ = w.Close() // Closing a pipe never fails.
	}()
	err := s.cfg.Stored.Load(ctx, archive)
	stop()
	_ = archive.Close() // Closing a pipe never fails.
	if failed := <-written; errors.Is(failed, blobs.ErrLost) || errors.Is(failed, blobs.ErrUnavailable) {
		return failed
	}
	if err != nil {
		return loadError{err}
	}
	return nil
}

// copyLayer downloads a compressed layer into the writer. It decompresses the layer on the way if isPlain(l) is true.
func (s *storedImages) copyLayer(ctx context.Context, to io.Writer, l *ecsv1.ImageManifest_Layer, sent *counter) error {
	download := func(to io.Writer) error { return s.cfg.Stored.Blobs.Copy(ctx, io.MultiWriter(to, sent), l.GetId()) }
	if !isPlain(l) {
		return download(to)
	}
	return packed.Pipe(download, func(from io.Reader) error {
		plain, _, err := packed.NewReader(bufio.NewReader(from))
		if err == nil {
			_, err = io.Copy(to, plain)
		}
		return err
	})
}
