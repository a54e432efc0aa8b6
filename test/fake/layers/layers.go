// Package layers makes images without an engine, and pushes them to a cluster.
package layers

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime"
	"slices"

	"ecs/internal/tarfile/sparse"
	"ecs/proto/api"
)

// Platform is that of this machine, and of the images that Config describes.
const Platform = "linux/" + runtime.GOARCH

// Layer is a layer as it is pushed.
type Layer struct {
	Digest string
	Gzip   []byte
}

// Of returns the layer with that uncompressed content.
func Of(plain []byte) Layer {
	var packed bytes.Buffer
	w, _ := gzip.NewWriterLevel(&packed, gzip.BestSpeed) // nothing fails in memory
	_, _ = w.Write(plain)
	_ = w.Close()
	return Layer{Digest: fmt.Sprintf("sha256:%x", sha256.Sum256(plain)), Gzip: packed.Bytes()}
}

// Tar returns a tar with one executable file.
func Tar(name string, content []byte) []byte {
	var plain bytes.Buffer
	w := tar.NewWriter(&plain)
	_ = w.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: int64(len(content))})
	_, _ = w.Write(content)
	_ = w.Close()
	return plain.Bytes()
}

// File returns a layer with one file.
func File(name, content string) Layer { return Of(Tar(name, []byte(content))) }

// Noise returns a layer with one file of that size, which cannot be compressed and depends only on its name.
func Noise(name string, size int) Layer {
	content := make([]byte, size)
	_, _ = rand.NewChaCha8(sha256.Sum256([]byte(name))).Read(content)
	return Of(Tar(name, content))
}

// Sparse returns a layer with one file of the given length. The file has zeros in the extents of data, and holes
// elsewhere.
func Sparse(name string, length int64, data sparse.Map) Layer {
	var plain bytes.Buffer
	w := sparse.NewWriter(&plain)
	_ = w.WriteFileHeader(&tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: 0o644, Size: length}, data)
	_, _ = w.Write(make([]byte, data.Bytes()))
	_ = w.Close()
	return Of(plain.Bytes())
}

// Write writes the layer, as api.Client.PushLayer wants it.
func (l Layer) Write(w io.Writer) error {
	_, err := w.Write(l.Gzip)
	return err
}

// Digests returns those of the layers.
func Digests(layers ...Layer) (all []string) {
	for _, l := range layers {
		all = append(all, l.Digest)
	}
	return all
}

// Config returns the configuration of an image with these layers.
func Config(layers ...Layer) []byte {
	digests, _ := json.Marshal(Digests(layers...))
	return fmt.Appendf(nil, `{"os":"linux","architecture":%q,"config":{},"rootfs":{"type":"layers","diff_ids":%s}}`, runtime.GOARCH, digests)
}

// Push stores an image as ecsctl does, and also returns how many of its layers it has sent.
func Push(ctx context.Context, c *api.Client, name string, layers ...Layer) (image *api.StoredImage, sent int, err error) {
	plan, err := c.PlanPush(ctx, api.PushRequest{Name: name, Platform: Platform, Layers: Digests(layers...)})
	if err != nil {
		return nil, 0, err
	}
	for _, digest := range plan.Missing {
		if err := c.PushLayer(ctx, digest, layers[slices.Index(Digests(layers...), digest)].Write); err != nil {
			return nil, 0, err
		}
	}
	image, err = c.StoreImage(ctx, name, Config(layers...))
	return image, len(plan.Missing), err
}
