package docker

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/image"

	"ecs/agent/runtime"
	"ecs/agent/runtime/container"
	"ecs/internal/task"
)

// maxConfigs is the maximum number of images whose settings are cached.
const maxConfigs = 1024

// Images implements runtime.ImageStore on the engine. It is safe for concurrent use.
type Images struct {
	engine  *Engine
	life    *container.Lifetime
	lookups lookups
	watch   sync.Once

	mu sync.Mutex
	// configs caches the settings of images by image id. An id is a hash of the content, so no entry gets outdated.
	configs map[string]container.ImageConfig
}

// NewImages returns a new Images, and does no I/O. The first call of Inspect starts a goroutine that follows the
// engine's image events. That goroutine stops when the given Lifetime ends.
func NewImages(engine *Engine, life *container.Lifetime) *Images {
	return &Images{engine: engine, life: life, configs: map[string]container.ImageConfig{}}
}

// Config returns the settings of the image with that id, from the cache or the engine.
func (s *Images) Config(ctx context.Context, id string) (container.ImageConfig, error) {
	s.mu.Lock()
	config, known := s.configs[id]
	s.mu.Unlock()
	if known {
		return config, nil
	}
	found, err := s.inspect(ctx, id)
	if errdefs.IsNotFound(err) {
		s.lookups.forget()
		return config, imageVanished()
	}
	if err != nil {
		return config, err
	}
	if c := found.Config; c != nil {
		config = container.ImageConfig{Entrypoint: c.Entrypoint, Cmd: c.Cmd, Env: c.Env, Workdir: c.WorkingDir,
			User: c.User, StopSignal: c.StopSignal, Volumes: slices.Sorted(maps.Keys(c.Volumes))}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.configs) >= maxConfigs {
		clear(s.configs)
	}
	s.configs[id] = config
	return config, nil
}

func (s *Images) inspect(ctx context.Context, name string) (found image.InspectResponse, err error) {
	err = s.engine.call(ctx, "image_inspect", shortCall, func(ctx context.Context) (err error) {
		found, err = s.engine.client.ImageInspect(ctx, name)
		return err
	})
	return found, err
}

// Inspect implements runtime.ImageStore. It uses a cache, because a busy engine takes
// milliseconds to answer. The engine's events invalidate the cache.
func (s *Images) Inspect(ctx context.Context, ref string) (runtime.NodeImage, error) {
	name, err := canonical(ref)
	if err != nil {
		return runtime.NodeImage{}, fmt.Errorf("inspect image: %w", err)
	}
	return s.lookUpCached(ctx, name.String(), ref)
}

// InspectID implements runtime.ImageStore.
func (s *Images) InspectID(ctx context.Context, id string) (runtime.NodeImage, error) {
	return s.lookUpCached(ctx, id, id)
}

// lookUpCached is LookUp with the cache. ref is the name as the caller has given it.
func (s *Images) lookUpCached(ctx context.Context, name, ref string) (runtime.NodeImage, error) {
	s.watch.Do(s.watchEvents)
	found, known, version := s.lookups.get(name)
	if known {
		return found, nil
	}
	found, err := s.LookUp(ctx, name)
	if err == nil {
		s.lookups.put(name, found, version)
	} else if errdefs.IsInternal(err) && strings.HasSuffix(err.Error(), "no such file or directory") {
		err = &runtime.UnreadableImage{Ref: ref, Err: err}
	}
	return found, err
}

// LookUp asks the engine for an image by its canonical name, without the cache.
func (s *Images) LookUp(ctx context.Context, name string) (runtime.NodeImage, error) {
	found, err := s.inspect(ctx, name)
	if errdefs.IsNotFound(err) {
		return runtime.NodeImage{}, fmt.Errorf("inspect image %s: %w", name, runtime.ErrNoImage)
	}
	if err != nil {
		return runtime.NodeImage{}, fmt.Errorf("inspect image %s: %w", name, err)
	}
	stored := runtime.NodeImage{ID: found.ID, Platform: found.Os + "/" + found.Architecture, Bytes: found.Size,
		Tagged: slices.ContainsFunc(found.RepoTags, isOperatorsTag), DiffIDs: found.RootFS.Layers}
	if found.Variant != "" {
		stored.Platform += "/" + found.Variant
	}
	for _, ref := range found.RepoDigests {
		if full, err := canonical(ref); err == nil {
			stored.RepoDigests = append(stored.RepoDigests, full.String())
		}
	}
	return stored, nil
}

// canonical returns the full form of an image name, for example "docker.io/library/busybox:latest" for "busybox". The
// full form keeps the engine from mistaking a name for an id. Given just "6", the engine would match an image whose id
// begins with 6.
func canonical(ref string) (reference.Named, error) {
	name, err := reference.ParseNormalizedNamed(ref)
	if err != nil {
		return nil, fmt.Errorf("%q: %w", ref, err)
	}
	return reference.TagNameOnly(name), nil
}

// List implements runtime.ImageStore. It returns names in the engine's short form, without the default registry. It
// leaves out entries of the form "repository@digest", which the containerd image store lists among the tags.
func (s *Images) List(ctx context.Context) ([]string, error) {
	found, err := s.listImages(ctx)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, i := range found {
		for _, tag := range i.RepoTags {
			if isTag(tag) {
				names = append(names, tag)
			}
		}
	}
	return names, nil
}

// HasRepository implements runtime.ImageStore.
func (s *Images) HasRepository(ctx context.Context, repository string) (bool, error) {
	found, err := s.listImages(ctx)
	return slices.ContainsFunc(found, func(i image.Summary) bool {
		return slices.ContainsFunc(i.RepoDigests, func(ref string) bool {
			name, err := canonical(ref)
			return err == nil && name.Name() == repository
		})
	}), err
}

func (s *Images) listImages(ctx context.Context) (found []image.Summary, err error) {
	err = s.engine.call(ctx, "image_list", shortCall, func(ctx context.Context) (err error) {
		found, err = s.engine.client.ImageList(ctx, image.ListOptions{})
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("list images: %w", err)
	}
	return found, nil
}

// isTag reports whether an entry in Docker's list of an image's tags (RepoTags) is a real tag. The list can also hold a
// placeholder for "no tag" or, with the containerd image store, entries of the form "repository@digest".
func isTag(ref string) bool { return ref != "<none>:<none>" && !strings.Contains(ref, "@") }

// isOperatorsTag reports whether ref is a real tag, and not one that an agent has given to a stored image.
func isOperatorsTag(ref string) bool { return isTag(ref) && !task.IsStoredImage(ref) }

// DropPartial frees the layers that cancelled pulls have left behind. The containerd image store would otherwise keep
// them for eight hours. DropPartial may make a running pull fail.
//
// Docker frees these layers during every image prune. So DropPartial runs a prune whose filter matches no image.
func (s *Images) DropPartial(ctx context.Context) error {
	return s.engine.call(ctx, "image_remove", removeImage, func(ctx context.Context) error {
		_, err := s.engine.client.ImagesPrune(ctx, filters.NewArgs(filters.Arg("label", "ecs.no-image-has-this-label")))
		return err
	})
}

// Remove implements runtime.ImageStore.
func (s *Images) Remove(ctx context.Context, ref string) error {
	name, err := canonical(ref)
	if err != nil {
		return fmt.Errorf("remove image: %w", err)
	}
	err = s.engine.call(ctx, "image_remove", removeImage, func(ctx context.Context) error {
		_, err := s.engine.client.ImageRemove(ctx, name.String(), image.RemoveOptions{PruneChildren: true})
		return err
	})
	// Clear the cache now. The engine's event about the removal clears it too, but may arrive after the next lookup.
	s.lookups.forget()
	switch {
	case errdefs.IsNotFound(err):
		err = runtime.ErrNoImage
	case errdefs.IsConflict(err):
		err = runtime.ErrImageInUse
	}
	if err != nil {
		return fmt.Errorf("remove image %s: %w", name, err)
	}
	return nil
}
