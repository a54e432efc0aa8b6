// Package imagestore is an in-memory fake of Docker Engine's image store. It serves tests of the agent's image code
// that need many nodes or a simulated clock.
package imagestore

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"

	"ecs/agent/runtime"
	"ecs/internal/task"
)

// Store implements runtime.ImageStore. The zero value is an empty store that can't reach any registry by itself. It is
// safe for concurrent use.
type Store struct {
	// Settings is what PullSettings returns.
	Settings runtime.PullSettings

	mu     sync.Mutex
	images map[string]runtime.NodeImage
	loads  int
}

var errNoRegistry = errors.New("this engine reaches no registry")

// Put adds an image under a full name, such as "docker.io/library/busybox:1".
func (s *Store) Put(name string, image runtime.NodeImage) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.images == nil {
		s.images = make(map[string]runtime.NodeImage)
	}
	s.images[name] = image
}

// Names returns the sorted names of all images.
func (s *Store) Names() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(maps.Keys(s.images))
}

// Prune removes all images, as `docker system prune --all` does.
func (s *Store) Prune() {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.images)
}

// Loads returns how many calls of Load have succeeded.
func (s *Store) Loads() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.loads
}

// Inspect implements runtime.ImageStore.
func (s *Store) Inspect(_ context.Context, name string) (runtime.NodeImage, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if image, ok := s.images[name]; ok {
		return image, nil
	}
	return runtime.NodeImage{}, runtime.ErrNoImage
}

// InspectID implements runtime.ImageStore.
func (s *Store) InspectID(_ context.Context, id string) (runtime.NodeImage, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, image := range s.images {
		if image.ID == id {
			return image, nil
		}
	}
	return runtime.NodeImage{}, runtime.ErrNoImage
}

// Load implements runtime.ImageStore. It does not read a layer if the store already has that layer on top of the same
// lower layers. Docker Engine does the same (image/tarexport/load.go of moby).
func (s *Store) Load(_ context.Context, archive io.Reader) error {
	files, err := readArchive(archive)
	var manifests []struct {
		Config           string
		RepoTags, Layers []string
	}
	if err != nil || json.Unmarshal(files["manifest.json"], &manifests) != nil {
		return &runtime.Failure{Outcome: task.ImageInvalid, Reason: "the archive is incomplete"}
	}
	m := manifests[0]
	var config struct {
		OS, Architecture string
		RootFS           struct {
			DiffIDs []string `json:"diff_ids"`
		}
	}
	if err := json.Unmarshal(files[m.Config], &config); err != nil {
		return err
	}
	ids := config.RootFS.DiffIDs
	for i, path := range m.Layers {
		if !s.hasLayers(ids[:i+1]) && diffID(files[path]) != ids[i] {
			return &runtime.Failure{Outcome: task.ImageInvalid, Reason: fmt.Sprint("invalid diffID for layer ", i)}
		}
	}
	s.Put(m.RepoTags[0], runtime.NodeImage{
		ID: digestOf(files[m.Config]), Platform: config.OS + "/" + config.Architecture,
		Bytes: 1, Tagged: true, DiffIDs: ids,
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	s.loads++
	return nil
}

func (s *Store) hasLayers(ids []string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, image := range s.images {
		if len(image.DiffIDs) >= len(ids) && slices.Equal(image.DiffIDs[:len(ids)], ids) {
			return true
		}
	}
	return false
}

func readArchive(archive io.Reader) (map[string][]byte, error) {
	files := make(map[string][]byte)
	for r := tar.NewReader(archive); ; {
		header, err := r.Next()
		if err == io.EOF {
			return files, nil
		}
		if err != nil {
			return nil, err
		}
		files[header.Name], err = io.ReadAll(r)
		if err != nil {
			return nil, err
		}
	}
}

// diffID returns the digest of a layer after decompression.
func diffID(layer []byte) string {
	if plain, err := gzip.NewReader(bytes.NewReader(layer)); err == nil {
		layer, _ = io.ReadAll(plain) // A broken layer gets a wrong digest.
	}
	return digestOf(layer)
}

func digestOf(content []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(content)) }

// Resolve implements runtime.ImageStore. It always fails.
func (*Store) Resolve(context.Context, string, *task.RegistryAuth) (string, error) {
	return "", errNoRegistry
}

// Pull implements runtime.ImageStore. It always fails.
func (*Store) Pull(context.Context, string, *task.RegistryAuth, func(int64, int64)) error {
	return errNoRegistry
}

// PullSettings implements runtime.ImageStore.
func (s *Store) PullSettings(context.Context) (runtime.PullSettings, error) { return s.Settings, nil }

// List implements runtime.ImageStore.
func (s *Store) List(context.Context) ([]string, error) {
	return slices.DeleteFunc(s.Names(), func(name string) bool { return strings.Contains(name, "@") }), nil
}

// HasRepository implements runtime.ImageStore.
func (s *Store) HasRepository(_ context.Context, repository string) (bool, error) {
	inRepository := func(name string) bool { return strings.HasPrefix(name, repository+"@") }
	return slices.ContainsFunc(s.Names(), inRepository), nil
}

// Remove implements runtime.ImageStore.
func (s *Store) Remove(_ context.Context, name string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, ok := s.images[name]; !ok {
		return runtime.ErrNoImage
	}
	delete(s.images, name)
	return nil
}
