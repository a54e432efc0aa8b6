package registry

import (
	"archive/tar"
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strings"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/compression"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

// Image is an image with one layer. Files and directories belong to root and are
// executable by everyone.
type Image struct {
	Files map[string][]byte // by absolute path
	// Layers are tars that lie above Files, the lowest first.
	Layers  [][]byte
	Volumes map[string]struct{}
	Cmd     []string
	Env     []string
	// Platform is "os/architecture"; empty: linux/amd64.
	Platform string
	// Zstd compresses the layer with zstd instead of gzip, which needs the OCI format.
	Zstd bool
}

// Push stores the image as repo:tag, regardless of access restrictions and faults, and
// returns its digest.
func (r *Registry) Push(repo, tag string, img Image) (digest string, err error) {
	built, err := img.build()
	if err != nil {
		return "", fmt.Errorf("build the image for %s:%s: %w", repo, tag, err)
	}
	ref, err := reference(repo, tag)
	if err != nil {
		return "", err
	}
	if err := remote.Write(ref, built, remote.WithTransport(inProcess{r.store})); err != nil {
		return "", fmt.Errorf("push %s:%s: %w", repo, tag, err)
	}
	r.learn(repo)
	return digestOf(built)
}

// PushIndex stores a multi-platform image as repo:tag and returns the digest of
// the index.
func (r *Registry) PushIndex(repo, tag string, images ...Image) (digest string, err error) {
	var index v1.ImageIndex = empty.Index
	for _, img := range images {
		built, err := img.build()
		if err != nil {
			return "", fmt.Errorf("build the image for %s:%s: %w", repo, tag, err)
		}
		index = mutate.AppendManifests(index, mutate.IndexAddendum{
			Add: built, Descriptor: v1.Descriptor{Platform: img.platform()},
		})
	}
	ref, err := reference(repo, tag)
	if err != nil {
		return "", err
	}
	if err := remote.WriteIndex(ref, index, remote.WithTransport(inProcess{r.store})); err != nil {
		return "", fmt.Errorf("push %s:%s: %w", repo, tag, err)
	}
	r.learn(repo)
	return digestOf(index)
}

// PushTo pushes the image to another registry on loopback, with a user and password, and
// returns its digest. ref is like "127.0.0.1:5000/team/app:1".
func PushTo(ctx context.Context, ref, user, password string, img Image) (digest string, err error) {
	built, err := img.build()
	if err != nil {
		return "", fmt.Errorf("build the image for %s: %w", ref, err)
	}
	to, err := name.ParseReference(ref, name.Insecure)
	if err != nil {
		return "", err
	}
	who := authn.FromConfig(authn.AuthConfig{Username: user, Password: password})
	if err := remote.Write(to, built, remote.WithContext(ctx), remote.WithAuth(who)); err != nil {
		return "", fmt.Errorf("push %s: %w", ref, err)
	}
	return digestOf(built)
}

func (r *Registry) learn(repo string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.repos[repo] = true
}

func reference(repo, tag string) (name.Reference, error) {
	return name.ParseReference("registry.test/"+repo+":"+tag, name.StrictValidation)
}

func digestOf(d interface{ Digest() (v1.Hash, error) }) (string, error) {
	h, err := d.Digest()
	return h.String(), err
}

func (img Image) platform() *v1.Platform {
	os, arch, ok := strings.Cut(img.Platform, "/")
	if !ok {
		os, arch = "linux", "amd64"
	}
	return &v1.Platform{OS: os, Architecture: arch}
}

func (img Image) build() (v1.Image, error) {
	archive, err := img.tar()
	if err != nil {
		return nil, err
	}
	var options []tarball.LayerOption
	var base v1.Image = empty.Image
	if img.Zstd {
		options = []tarball.LayerOption{tarball.WithCompression(compression.ZStd), tarball.WithMediaType(types.OCILayerZStd)}
		base = mutate.ConfigMediaType(mutate.MediaType(base, types.OCIManifestSchema1), types.OCIConfigJSON)
	}
	built := base
	for _, plain := range append([][]byte{archive}, img.Layers...) {
		layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(plain)), nil }, options...)
		if err == nil {
			built, err = mutate.AppendLayers(built, layer)
		}
		if err != nil {
			return nil, err
		}
	}
	p := img.platform()
	config, err := built.ConfigFile()
	if err != nil {
		return nil, err
	}
	config = config.DeepCopy()
	config.OS, config.Architecture = p.OS, p.Architecture
	config.Config.Cmd, config.Config.Env, config.Config.Volumes = img.Cmd, img.Env, img.Volumes
	return mutate.ConfigFile(built, config)
}

// tar writes the layer, directories first and always in the same order, so that the same
// image has the same digest.
func (img Image) tar() ([]byte, error) {
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	made := map[string]bool{"/": true, ".": true}
	for _, file := range slices.Sorted(maps.Keys(img.Files)) {
		var missing []string
		for dir := path.Dir(file); !made[dir]; dir = path.Dir(dir) {
			made[dir] = true
			missing = append(missing, dir)
		}
		for _, dir := range slices.Backward(missing) {
			header := &tar.Header{Typeflag: tar.TypeDir, Name: strings.TrimPrefix(dir, "/") + "/", Mode: 0o755}
			if err := w.WriteHeader(header); err != nil {
				return nil, err
			}
		}
		content := img.Files[file]
		header := &tar.Header{Name: strings.TrimPrefix(file, "/"), Mode: 0o755, Size: int64(len(content))}
		if err := w.WriteHeader(header); err != nil {
			return nil, err
		}
		if _, err := w.Write(content); err != nil {
			return nil, err
		}
	}
	if err := w.Close(); err != nil {
		return nil, err
	}
	return out.Bytes(), nil
}

// inProcess passes requests to a handler without a network.
type inProcess struct{ handler http.Handler }

func (t inProcess) RoundTrip(req *http.Request) (*http.Response, error) {
	rec := httptest.NewRecorder()
	if req.Body == nil {
		req.Body = http.NoBody
	}
	t.handler.ServeHTTP(rec, req)
	resp := rec.Result()
	resp.Request = req
	return resp, nil
}
