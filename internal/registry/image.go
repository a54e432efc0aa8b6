package registry

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"ecs/proto/api"
)

const (
	// maxIndexes limits how deeply the indexes of an image may be nested.
	maxIndexes = 3
	// maxLayers limits the number of layers of an image. It is twice the limit of Docker's classic image store, and is
	// still low enough for one overlay mount.
	maxLayers = 250
)

// Image describes the variant of an image for one platform.
type Image struct {
	// Config is the image's configuration, as JSON.
	Config []byte
	// Layers lists the compressed layers, the lowest first. DiffIDs has the digest of each layer after decompression.
	// The registry may lie about both.
	Layers  []Descriptor
	DiffIDs []string
}

// Image reads the manifest and the configuration of the image with a digest. node is the node's platform, such as
// "linux/amd64". Image fails with the outcome task.ImageInvalid if the image can't run on that platform, or if its
// compressed layers have more than maxBytes. A negative maxBytes means no limit.
func (r *Repository) Image(ctx context.Context, digest, node string, maxBytes int64) (Image, error) {
	m, err := r.manifest(ctx, digest)
	if err != nil {
		return Image{}, r.distrustHead(err)
	}
	for depth := 0; m.Manifests != nil; depth++ {
		if depth == maxIndexes {
			return Image{}, r.target.Invalid("its index only leads to other indexes", nil)
		}
		chosen, err := choosePlatform(m.Manifests, node)
		if err != nil {
			return Image{}, r.target.Invalid(err.Error(), nil)
		}
		m, err = r.manifest(ctx, chosen)
		if err != nil {
			return Image{}, err
		}
	}
	if err := r.checkManifest(m, maxBytes); err != nil {
		return Image{}, err
	}

	var config bytes.Buffer
	if err := r.copyBlob(ctx, &config, m.Config, true); err != nil {
		return Image{}, err
	}
	if !hasDigest(config.Bytes(), m.Config.Digest) {
		return Image{}, r.target.Damaged("sends a corrupt configuration", nil)
	}
	diffIDs, err := parseConfig(config.Bytes(), len(m.Layers), node)
	if err != nil {
		return Image{}, r.target.Invalid(Clean(err.Error()), nil)
	}
	return Image{Config: config.Bytes(), Layers: m.Layers, DiffIDs: diffIDs}, nil
}

// checkManifest rejects a manifest that does not describe a container image of at most maxBytes.
func (r *Repository) checkManifest(m manifest, maxBytes int64) error {
	configTypes := []string{
		"application/vnd.oci.image.config.v1+json", "application/vnd.docker.container.image.v1+json",
		"application/octet-stream", "application/json", "text/html", "",
	}
	if !slices.Contains(configTypes, m.Config.MediaType) || !isDigest(m.Config.Digest) || m.Config.Size > maxDocument {
		why := fmt.Sprintf("it is no container image: its configuration has the type %.100q and %d bytes",
			m.Config.MediaType, m.Config.Size)
		return r.target.Invalid(why, nil)
	}
	if len(m.Layers) > maxLayers {
		why := fmt.Sprintf("it has %d layers, and at most %d are possible", len(m.Layers), maxLayers)
		return r.target.Invalid(why, nil)
	}
	var sum int64
	for _, l := range m.Layers {
		if !isDigest(l.Digest) || l.Size < 0 {
			return r.target.Invalid("its manifest gives a layer an invalid digest or size", nil)
		}
		sum += min(l.Size, 1<<50)
	}
	if maxBytes >= 0 && sum > maxBytes {
		return r.target.TooLarge(maxBytes)
	}
	return nil
}

// parseConfig checks the configuration of an image whose manifest has the given number of layers, and returns the
// digests of the uncompressed layers. node is the platform on which the image must run. The error messages are shown
// to the task's owner.
func parseConfig(text []byte, layers int, node string) (diffIDs []string, _ error) {
	var c struct {
		platform
		Config json.RawMessage `json:"config"`
		RootFS struct {
			DiffIDs []string `json:"diff_ids"`
		} `json:"rootfs"`
	}
	if err := json.Unmarshal(text, &c); err != nil {
		return nil, fmt.Errorf("its configuration can't be read (%w)", err)
	}
	switch {
	case len(c.RootFS.DiffIDs) != layers:
		return nil, fmt.Errorf("its manifest has %d layers, but its configuration has %d",
			layers, len(c.RootFS.DiffIDs))
	case len(c.Config) > api.MaxImageConfig || len(c.OS)+len(c.Architecture) > 100:
		return nil, fmt.Errorf("its platform is invalid, or its settings have more than %s",
			api.Size(api.MaxImageConfig))
	}
	for _, id := range c.RootFS.DiffIDs {
		if !isDigest(id) || !strings.HasPrefix(id, "sha256:") {
			return nil, fmt.Errorf("its configuration names the layer %.80q, which is no SHA-256 digest", id)
		}
	}
	return c.RootFS.DiffIDs, CheckPlatform(c.OS+"/"+c.Architecture, node)
}
