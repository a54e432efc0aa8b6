package registry

import (
	"context"
	"fmt"
	"runtime"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/static"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"ecs/test/fake/layers"
)

// Pusher pushes images with several layers to an open registry on loopback. It hashes and sends each layer once,
// however many repositories have it. It is not safe for concurrent use.
type Pusher struct {
	host string
	sent map[string]v1.Layer // by the digest of the uncompressed bytes
}

// NewPusher returns a Pusher for the registry at HOST:PORT.
func NewPusher(host string) *Pusher { return &Pusher{host: host, sent: map[string]v1.Layer{}} }

// Push stores an image with these layers, the lowest first, as repo:1, and returns its whole name.
func (p *Pusher) Push(ctx context.Context, repo string, stack ...layers.Layer) (string, error) {
	ref, err := name.ParseReference(p.host+"/"+repo+":1", name.Insecure)
	if err != nil {
		return "", err
	}
	image, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{OS: "linux", Architecture: runtime.GOARCH,
		RootFS: v1.RootFS{Type: "layers"}, Config: v1.Config{Env: []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin"}}})
	if err != nil {
		return "", err
	}
	for _, l := range stack {
		layer, known := p.sent[l.Digest]
		if !known {
			layer = packedLayer{static.NewLayer(l.Gzip, types.DockerLayer), l.Digest}
			p.sent[l.Digest] = &remote.MountableLayer{Layer: layer, Reference: ref}
		}
		if image, err = mutate.AppendLayers(image, layer); err != nil {
			return "", err
		}
	}
	if err := remote.Write(ref, image, remote.WithContext(ctx)); err != nil {
		return "", fmt.Errorf("push %s: %w", ref, err)
	}
	return ref.String(), nil
}

// packedLayer adds the digest of the uncompressed bytes to a layer that knows only the compressed ones.
type packedLayer struct {
	v1.Layer
	diffID string
}

func (l packedLayer) DiffID() (v1.Hash, error) { return v1.NewHash(l.diffID) }
