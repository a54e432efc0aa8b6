package images

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"ecs/agent/images/blobs"
	"ecs/agent/runtime"
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

// StoredConfig is what Images needs for stored images. It may be zero if no Request has a Key.
type StoredConfig struct {
	Blobs Blobs
	// Load has the engine load an archive in the format of `docker save`.
	Load func(ctx context.Context, archive io.Reader) error
	// Repository is where this agent tags the images; see docker.StoredRepository.
	Repository string
	// File keeps the list of the loaded images for the agent's next process.
	File string
}

// Blobs reads stored images from the control nodes; see blobs.Client.
type Blobs interface {
	Manifest(ctx context.Context, config string) (*ecsv1.ImageManifest, error)
	Copy(ctx context.Context, to io.Writer, id string) error
	Existing(ctx context.Context, ids []string) ([]string, error)
}

// storedImages loads stored images into the engine. Its methods are safe for concurrent use.
type storedImages struct {
	cfg       Config
	turns     *turns
	loads     sharedCalls[task.ImageKey, runtime.StoredImage]
	loaded    *inventory
	downloads *downloads
	surveyor  *Surveyor
	listed    bool // the inventory has the engine's tags; used only by removeObsolete
}

func (s *storedImages) tag(key task.ImageKey) string {
	return s.cfg.Stored.Repository + ":" + string(key)
}

// ensure is Images.Ensure for a stored image.
func (s *storedImages) ensure(ctx context.Context, q Request) (runtime.Image, error) {
	name, digest, _ := strings.Cut(q.Ref, "@")
	// The containerd image store shows a tag before it has unpacked the image, so only the inventory says that a load is complete.
	image, err := runtime.StoredImage{}, runtime.ErrNoImage
	if s.loaded.touch(q.Key, q.Ref) {
		image, err = s.cfg.Store.Inspect(ctx, s.tag(q.Key))
	}
	offline := err == nil && q.Again && !s.answers(ctx, q.Key)
	if errors.Is(err, runtime.ErrNoImage) {
		if q.Pull == task.PullNever {
			return runtime.Image{}, &runtime.Failure{Outcome: task.ImageNotFound,
				Reason: fmt.Sprintf("the pull policy is never, and image %s is not on this node; use the policy missing", name)}
		}
		image, err = s.loads.do(ctx, q.Key, func(ctx context.Context, persist func()) (runtime.StoredImage, error) {
			return s.fetch(ctx, q, persist)
		})
	}
	if err != nil {
		return runtime.Image{}, explainStored(name, err)
	}
	return runtime.Image{ID: image.ID, Digest: digest, Offline: offline}, nil
}

// answers reports whether the control nodes could send an image now.
func (s *storedImages) answers(ctx context.Context, key task.ImageKey) bool {
	ctx, cancel := context.WithTimeout(ctx, confirmWithin)
	defer cancel()
	_, err := s.cfg.Stored.Blobs.Manifest(ctx, string(key))
	return err == nil
}

// fetch loads an image when it is the owner's turn.
func (s *storedImages) fetch(ctx context.Context, q Request, persist func()) (image runtime.StoredImage, err error) {
	end, err := s.turns.take(ctx, q.Owner)
	if err != nil {
		return image, err
	}
	defer end()
	persist()
	began := time.Now()
	defer func() { s.cfg.measure(metricPull, began, err) }()
	m, err := s.cfg.Stored.Blobs.Manifest(ctx, string(q.Key))
	if err != nil {
		return image, err
	}
	present := s.loaded.begin(q.Key, q.Owner, m.GetLayers())
	defer func() { s.loaded.end(q.Key, q.Ref, err == nil) }()
	fetched, err := s.load(ctx, q, m, present)
	if errors.As(err, new(loadError)) && present > 0 && ctx.Err() == nil { // somebody may have removed those layers from the engine
		fetched, err = s.load(ctx, q, m, 0)
	}
	if err != nil {
		return image, err
	}
	s.cfg.Log.Info("stored image loaded", "image", q.Ref, "owner", q.Owner, "bytes", fetched, "took", time.Since(began).Round(time.Millisecond))
	if image, err = s.cfg.Store.Inspect(ctx, s.tag(q.Key)); err != nil {
		return image, errors.New("the engine does not show the image that it has just loaded")
	}
	_, digest, _ := strings.Cut(q.Ref, "@")
	s.surveyor.fetched(image.ID, s.tag(q.Key), digest, began)
	return image, nil
}

// loadError is the engine's refusal of an archive that it has received completely, or has stopped reading.
type loadError struct{ error }

func (e loadError) Unwrap() error { return e.error }

// load passes an image from the control nodes to the engine, except for its lowest layers, of which the engine has the
// given number. It returns the size of what it has fetched.
func (s *storedImages) load(ctx context.Context, q Request, m *ecsv1.ImageManifest, present int) (fetched int64, err error) {
	fetched = int64(len(m.GetConfig()))
	var needed int64 // the engine keeps the compressed layers at least until it has unpacked them
	for _, l := range m.GetLayers()[present:] {
		fetched, needed = fetched+l.GetBytes(), needed+l.GetBytes()+l.GetUnpacked()
	}
	return fetched, s.downloads.run(ctx, q, needed, func(download context.Context, _ func(int64)) error {
		return s.send(ctx, download, q.Key, m, present)
	})
}

// send does the work of load once there is room.
//
// If the download fails or its context ends, the archive ends early, and the engine refuses it. The request to the engine
// is cancelled only with ctx, because the containerd image store keeps the files of a cancelled load for 24 hours, and
// no prune frees them.
func (s *storedImages) send(ctx, download context.Context, key task.ImageKey, m *ecsv1.ImageManifest, present int) error {

	writing, stop := context.WithCancel(download)
	defer stop()
	archive, w := io.Pipe()
	written := make(chan error, 1)
	go func() {
		written <- writeArchive(w, s.tag(key), m, present, func(to io.Writer, id string) error { return s.cfg.Stored.Blobs.Copy(writing, to, id) })
		_ = w.Close() // always nil
	}()
	err := s.cfg.Stored.Load(ctx, archive)
	stop()
	_ = archive.Close() // always nil
	if failed := <-written; errors.Is(failed, blobs.ErrLost) || errors.Is(failed, blobs.ErrUnavailable) {
		return failed
	}
	if err != nil {
		return loadError{err}
	}
	return nil
}

// explainStored converts an error for the task's owner.
func explainStored(name string, err error) error {
	fail := func(outcome task.Outcome, format string, args ...any) error {
		return &runtime.Failure{Outcome: outcome, Reason: "image " + name + " " + fmt.Sprintf(format, args...)}
	}
	switch f, known := errors.AsType[*runtime.Failure](err); {
	case errors.Is(err, blobs.ErrLost):
		return fail(task.ImageInvalid, "is missing or damaged in the cluster's object store: push or commit it again")
	case errors.Is(err, blobs.ErrUnavailable):
		return fail(task.ImageUnavailable, "could not be fetched: %v", err)
	case known:
		return fail(f.Outcome, "is refused by the node's Docker Engine: %s", f.Reason)
	}
	return err
}
