package direct

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"ecs/agent/runtime"
	"ecs/agent/runtime/container"
	"ecs/agent/runtime/direct/oci"
	"ecs/agent/runtime/docker"
	"ecs/agent/runtime/overlaymount"
	"ecs/agent/runtime/unpackstore"
	"ecs/internal/task"
)

// pinFile is a file in a container's directory that protects the container's unpacked image from removal. It is a hard
// link to the image's JSON description, and unpackstore.Store.Pin creates it.
const pinFile = "image.json"

// layersName returns the name of the directory in which an agent keeps the image layers that it has unpacked itself.
// That directory lies beside the directory of the agent's containers.
func layersName(cluster, node string) string { return "ecs-layers@" + cluster + "@" + node }

// unpackedImages looks up the images that the agent has unpacked itself, without Docker Engine.
type unpackedImages struct {
	store   *unpackstore.Store
	dirName string
	engine  *docker.Images
}

// unpackedImage is an image that the agent has unpacked itself.
type unpackedImage struct {
	unpackstore.Image
	store    *unpackstore.Store
	settings unpackstore.Settings
}

// read returns the unpacked image with the given id, or nil if the store has no such image.
func (u *unpackedImages) read(id string) (*unpackedImage, error) {
	if !u.store.Has(id) {
		return nil, nil
	}
	r, err := u.store.Read(id)
	if err != nil {
		return nil, imageGone(err)
	}
	i := &unpackedImage{Image: r.Image, store: u.store}
	return i, json.Unmarshal(r.Config, &i.settings)
}

// config returns the settings of an image, whether the agent or the engine has unpacked it.
func (u *unpackedImages) config(ctx context.Context, id string) (container.ImageConfig, error) {
	i, err := u.read(id)
	if err != nil {
		return container.ImageConfig{}, err
	}
	if i == nil {
		return u.engine.Config(ctx, id)
	}
	s := i.settings
	return container.ImageConfig{Entrypoint: s.Entrypoint, Cmd: s.Cmd, Env: s.Env, Workdir: s.WorkingDir, User: s.User, StopSignal: s.StopSignal}, nil
}

// imageGone converts runtime.ErrNoImage to a Failure with the outcome ImageNotFound, which is how
// runtime.Runtime.Create must report a removed image. imageGone returns other errors unchanged.
func imageGone(err error) error {
	if errors.Is(err, runtime.ErrNoImage) {
		return &runtime.Failure{Outcome: task.ImageNotFound, Reason: "the image was removed from the node before it could be run", Err: runtime.ErrNoImage}
	}
	return err
}

// handleLostBase handles an error from setting up a container. An image that the agent has unpacked may reuse the
// layers of a Docker image, called its base. If err shows that the base is gone or unusable, handleLostBase returns an
// "image not found" error. It also marks all images with that base as unusable, so that they are downloaded again.
//
// In all other cases, including when i is nil, it returns err unchanged.
func (i *unpackedImage) handleLostBase(err error) error {
	if i == nil || i.Base == "" || !errors.Is(err, runtime.ErrNoImage) && !errors.As(err, new(oci.Unsupported)) {
		return err
	}
	i.store.RetireBase(i.Base)
	return imageGone(runtime.ErrNoImage)
}

// pin protects the image from removal for as long as the container with the directory dir exists. It returns the layers
// and volumes that the container has to mount.
//
// An unpacked image may reuse layers of a Docker image, which the parameter base describes. pin fails if one of the
// reused layers is missing from that Docker image.
func (i *unpackedImage) pin(dir string, base oci.Image) (oci.Image, error) {
	image := oci.Image{Layers: overlaymount.Layers{Base: i.store.Dir(), Lower: i.Lower(), Options: base.Layers.Options},
		Volumes: slices.Sorted(maps.Keys(i.settings.Volumes))}
	baseDirs := base.Layers.ImageDirs()
	if slices.ContainsFunc(image.Layers.Lower, func(dir string) bool {
		return filepath.IsAbs(dir) && !slices.Contains(baseDirs, dir)
	}) {
		return image, i.handleLostBase(runtime.ErrNoImage)
	}
	return image, cmp.Or(os.MkdirAll(dir, 0o700), imageGone(i.store.Pin(i.ID, filepath.Join(dir, pinFile))))
}

// pinnedOrigin describes the image of the container c, by reading pinFile in the container's directory. That file
// exists only if the agent has unpacked the image itself.
func pinnedOrigin(c *oci.Container) (runtime.Origin, error) {
	r, err := unpackstore.ReadRecord(filepath.Join(c.Dir(), pinFile))
	mounted, unknown := c.Layers()
	if err = cmp.Or(err, unknown); err != nil {
		return runtime.Origin{}, fmt.Errorf("read the record of the container's image: %w", err)
	}
	files := sha256.New()
	for n, l := range r.Layers {
		fmt.Fprintln(files, l.Content)
		if !filepath.IsAbs(l.Dir) {
			r.Layers[n].Dir = filepath.Join(mounted.Base, l.Dir)
		}
	}
	return runtime.Origin{ID: fmt.Sprintf("sha256:%x", files.Sum(nil)), Platform: r.Platform, Config: r.Config, Layers: r.Layers}, nil
}
