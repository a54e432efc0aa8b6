package images

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"ecs/agent/runtime"
	"ecs/agent/runtime/unpackstore"
	"ecs/agent/runtime/unpackstore/unpack"
	"ecs/proto/api"
)

const (
	// maxLayers limits the number of layers of an image. It is twice the limit of Docker's classic image store, and is
	// still low enough for one overlay mount.
	maxLayers = 250
	// maxUnpacked limits the total unpacked size of the layers of one download, in bytes.
	maxUnpacked = 64 << 30
	// leastGrowth is the factor by which a layer is expected to grow when it is unpacked. It is an estimate, because a
	// registry does not report unpacked sizes.
	leastGrowth = 2
)

// directPuller gets images from registries without Docker.
type directPuller struct{ images *Images }

// fetch downloads and unpacks an image without Docker. It is used instead of Images.fetch when the agent will also
// start the container without Docker.
func (p directPuller) fetch(ctx context.Context, ref reference, digest string, q Request, persist func()) (image runtime.StoredImage, err error) {
	unpacker, cfg := p.images.unpacker, &p.images.cfg
	if image, err = unpacker.find(ref.at(digest), q); err == nil {
		return image, nil // An earlier pull has just finished.
	}
	began := time.Now()
	defer func() { cfg.measure(metricPull, began, err) }()
	r, err := p.recipe(ctx, ref, digest, q)
	if err != nil {
		return image, err
	}
	image, fetched, err := unpacker.fetch(ctx, q, r, persist)
	if errors.Is(err, unpack.ErrInvalid) {
		// The data may have been corrupted in transit, so the download is retried once.
		image, fetched, err = unpacker.fetch(ctx, q, r, persist)
	}
	switch {
	case errors.Is(err, unpack.ErrInvalid):
		return image, invalid(ref, clean(err.Error()), nil)
	case errors.Is(err, unpack.ErrTooLarge):
		return image, invalid(ref, fmt.Sprintf("%v of %d GiB", unpack.ErrTooLarge, maxUnpacked>>30), nil)
	case err == nil:
		cfg.Log.Info("image pulled", "image", ref.asked, "digest", digest, "bytes", fetched, "took", time.Since(began).Round(time.Millisecond))
	}
	return image, err
}

// recipe reads an image's manifest and configuration from the registry. It returns a description of the image, with the
// layers to download.
func (p directPuller) recipe(ctx context.Context, ref reference, digest string, q Request) (recipe, error) {
	m, err := p.images.imageManifest(ctx, ref, digest, q.Auth)
	if err != nil {
		return recipe{}, err
	}
	if !slices.Contains([]types.MediaType{types.OCIConfigJSON, types.DockerConfigJSON, "application/octet-stream", "application/json", ""}, m.Config.MediaType) ||
		m.Config.Digest.Hex == "" || m.Config.Size > maxAnswer {
		return recipe{}, invalid(ref, fmt.Sprintf("it is no container image: its configuration has the type %.100q and %d bytes", m.Config.MediaType, m.Config.Size), nil)
	}
	blob := func(d v1.Descriptor, limit int64) func(context.Context, io.Writer) error {
		return registryBlob{images: p.images, ref: ref, auth: q.Auth, digest: d.Digest.String(), size: d.Size, limit: limit}.copy
	}
	var text bytes.Buffer
	if err := blob(m.Config, maxAnswer)(ctx, &text); err != nil {
		return recipe{}, err
	}
	if fmt.Sprintf("sha256:%x", sha256.Sum256(text.Bytes())) != m.Config.Digest.String() {
		return recipe{}, invalid(ref, "its configuration is corrupt", nil)
	}
	c, err := parseConfig(text.Bytes(), len(m.Layers))
	if err != nil {
		return recipe{}, invalid(ref, clean(err.Error()), nil)
	}
	r := recipeOf(c, ref.at(digest), ref.asked, digest)
	r.Repository, r.limit = ref.repository(), maxUnpacked
	for n, l := range m.Layers {
		id := c.RootFS.DiffIDs[n]
		r.add(part{Wanted: unpackstore.Wanted{Content: id}, Source: unpack.Source{Copy: blob(l, maxUnpacked), DiffID: id},
			packed: l.Size, unpacked: leastGrowth * l.Size})
	}
	return r, p.images.checkPlatform(ref, r.Platform)
}

// parseConfig parses the configuration of an image. layers is the number of layers in the image's manifest. The error
// messages are shown to the task's owner.
func parseConfig(text []byte, layers int) (c imageConfig, err error) {
	if err := json.Unmarshal(text, &c); err != nil {
		return c, fmt.Errorf("its configuration can't be read (%w)", err)
	}
	switch {
	case len(c.RootFS.DiffIDs) != layers:
		return c, fmt.Errorf("its manifest has %d layers, but its configuration has %d", layers, len(c.RootFS.DiffIDs))
	case layers > maxLayers:
		return c, fmt.Errorf("it has %d layers, and at most %d are possible", layers, maxLayers)
	case len(encode(c.Config)) > api.MaxImageConfig || len(c.OS)+len(c.Architecture) > 100:
		return c, fmt.Errorf("its platform is invalid, or its settings have more than %s", api.Size(api.MaxImageConfig))
	}
	for _, id := range c.RootFS.DiffIDs {
		if digest, err := v1.NewHash(id); err != nil || digest.Algorithm != "sha256" {
			return c, fmt.Errorf("its configuration names the layer %.80q, which is no SHA-256 digest", id)
		}
	}
	return c, nil
}
