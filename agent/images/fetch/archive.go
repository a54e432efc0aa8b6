package fetch

import (
	"archive/tar"
	"bufio"
	"bytes"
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

	"ecs/agent/cores"
	"ecs/agent/images/cache"
	"ecs/agent/runtime/unpackstore/unpack"
	"ecs/internal/tarfile"
	"ecs/internal/tarfile/packed"
	"ecs/internal/tarfile/sparse"
)

const (
	mediaTypeManifest   = "application/vnd.oci.image.manifest.v1+json"
	mediaTypeConfig     = "application/vnd.oci.image.config.v1+json"
	mediaTypeLayer      = "application/vnd.oci.image.layer.v1.tar+gzip"
	mediaTypePlainLayer = "application/vnd.oci.image.layer.v1.tar"

	// Layers are written to an archive one after the other. To save round trips, up to layersAhead layers of at most
	// maxAhead bytes each are downloaded into memory in advance.
	layersAhead, maxAhead = 8, 4 << 20

	// maxHolesWithVolumes is how many bytes of holes an image can have and still get volumes from the engine.
	maxHolesWithVolumes = 16 << 20
)

// errWrongSize means that a registry's manifest states a wrong size for an intact layer. The archive must be corrected
// and written again, because a tar states the size of a file before its content.
var errWrongSize = errors.New("a layer does not have the size that its manifest states")

// descriptor refers to a file of an OCI image layout.
type descriptor struct {
	MediaType   string            `json:"mediaType"`
	Digest      string            `json:"digest"`
	Size        int64             `json:"size"`
	Annotations map[string]string `json:"annotations,omitempty"`
}

func (d descriptor) path() string { return "blobs/" + strings.Replace(d.Digest, ":", "/", 1) }

// archive is an image in the format that an engine can load.
type archive struct {
	recipe Recipe
	load   *cache.Load
	// noZstd means that the engine can't read zstd, so such layers must be decompressed for it.
	noZstd bool
	// layerDirs is runtime.PullSettings.LayerDirs.
	layerDirs string
	// stubs holds the stubs that the current call of write has sent, by the index of the layer that each replaces.
	stubs map[int]stub
	// arrived counts the bytes that the current call of write has downloaded.
	arrived counter
	// corrected is set once correctSizes has been called.
	corrected bool
	// mayComplete is called after all layers have been written and verified. If it fails, the archive stays incomplete.
	mayComplete func(context.Context) error
}

// isPlain reports whether a layer is decompressed before it is sent to the engine. The engine detects the compression
// from the layer's content, so the media type need not change.
func (a *archive) isPlain(l Layer) bool { return a.noZstd && l.TarBytes > 0 }

func (a *archive) describe(l Layer) descriptor {
	if a.isPlain(l) {
		return descriptor{MediaType: mediaTypeLayer, Digest: l.DiffID, Size: l.TarBytes}
	}
	return descriptor{MediaType: mediaTypeLayer, Digest: l.Digest, Size: l.Bytes}
}

// write downloads the layers that the engine lacks, and writes the archive.
//
// The archive has two indexes, because each of Docker's two image stores accepts omitted layers in only one format. The
// classic store reads manifest.json, and the containerd store reads index.json. The indexes are written last, so the
// engine can't create an image before all layers are verified.
func (a *archive) write(ctx context.Context, to io.Writer) error {
	w := &tarWriter{out: tar.NewWriter(to)}
	if err := a.writeLayers(ctx, w); err != nil {
		return err
	}
	if err := a.mayComplete(ctx); err != nil {
		return err
	}

	borrowed := a.load.Reuse.Borrowed
	var placeholder descriptor
	if len(borrowed) > 0 {
		// The containerd store wants a file for each layer, but neither store opens it if it has unpacked that layer.
		placeholder = w.blob(mediaTypePlainLayer, make([]byte, 2*tarfile.Block))
	}
	a.stubs = map[int]stub{}
	layers, paths := []descriptor{}, []string{}
	for i, l := range a.recipe.Layers {
		d := a.describe(l)
		if i < len(borrowed) {
			d = placeholder
		}
		if i >= a.load.Reuse.Layers && a.needsStub(l) {
			a.stubs[i] = writeStub(w)
			d = a.stubs[i].descriptor
		}
		layers = append(layers, d)
		paths = append(paths, d.path())
	}
	text, err := a.config()
	if err != nil {
		return err
	}

	type object = map[string]any
	config := w.blob(mediaTypeConfig, text)
	manifest := w.blob(mediaTypeManifest,
		encode(object{"schemaVersion": 2, "mediaType": mediaTypeManifest, "config": config, "layers": layers}))
	manifest.Annotations = map[string]string{"io.containerd.image.name": a.load.Tag}
	w.file("oci-layout", encode(object{"imageLayoutVersion": "1.0.0"}))
	w.file("index.json", encode(object{"schemaVersion": 2, "manifests": []descriptor{manifest}}))
	classic := object{"Config": config.path(), "RepoTags": []string{a.load.Tag}, "Layers": paths}
	w.file("manifest.json", encode([]object{classic}))
	if w.err != nil {
		return w.err
	}
	return w.out.Close()
}

// knownIDs returns the digests by which the engine knows the image's lowest layers, up to the last layer that is
// borrowed or has a stub. The digests of those layers can differ from Layer.DiffID.
func (a *archive) knownIDs() []string {
	ids := slices.Clone(a.load.Reuse.Borrowed)
	for _, i := range slices.Sorted(maps.Keys(a.stubs)) {
		for _, l := range a.recipe.Layers[len(ids):i] {
			ids = append(ids, l.DiffID)
		}
		ids = append(ids, a.stubs[i].Digest)
	}
	return ids
}

// config returns the image's configuration. It names the layers by the digests that the engine knows.
//
// An image with large holes loses its volumes, which become ordinary directories as with direct starts. The engine
// would copy each volume's files for every container, and fill their holes until the disk is full.
func (a *archive) config() ([]byte, error) {
	var holes int64
	for _, l := range a.recipe.Layers {
		holes = sparse.AddHoles(holes, l.Holes)
	}
	keepsVolumes := holes <= maxHolesWithVolumes
	known := a.knownIDs()
	same := func(id string, l Layer) bool { return id == l.DiffID }
	keepsIDs := slices.EqualFunc(known, a.recipe.Layers[:len(known)], same)
	if keepsIDs && keepsVolumes {
		return a.recipe.Config, nil
	}
	var c imageConfig
	if err := json.Unmarshal(a.recipe.Config, &c); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrBadConfig, err)
	}
	copy(c.RootFS.DiffIDs, known)
	if !keepsVolumes {
		c.Config.Volumes = nil
	}
	return encode(c), nil
}

// pendingLayer is a layer that an archive needs.
type pendingLayer struct {
	Layer
	// early is closed when the advance download into content has ended. It is nil if the layer is streamed straight
	// into the archive.
	early   chan struct{}
	content bytes.Buffer
	size    int64
	err     error
}

// writeLayers downloads and writes the layers that the engine lacks.
func (a *archive) writeLayers(ctx context.Context, w *tarWriter) error {
	defer cores.UseAll()()
	var downloads sync.WaitGroup
	defer downloads.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	a.arrived.Store(0)
	budget := &unpack.Budget{Bytes: a.recipe.MaxUnpacked}
	pending := a.pendingLayers()
	for i, p := range pending {
		for _, next := range pending[i:min(i+layersAhead, len(pending))] {
			if next.early == nil && a.describe(next.Layer).Size <= maxAhead {
				next.early = make(chan struct{})
				downloads.Go(func() {
					defer close(next.early)
					next.size, next.err = a.download(ctx, &next.content, next.Layer, budget)
				})
			}
		}
		if err := a.writeLayer(ctx, w, p, budget); err != nil {
			return err
		}
		pending[i] = nil // This frees the layer's content.
	}
	return nil
}

// pendingLayers returns the layers that the engine has to unpack. A layer that occurs twice is listed once, but only if
// both of its digests are equal. Otherwise a manifest could get a second DiffID past the verification.
func (a *archive) pendingLayers() (pending []*pendingLayer) {
	for i, l := range a.recipe.Layers {
		same := func(p *pendingLayer) bool { return p.Digest == l.Digest && p.DiffID == l.DiffID }
		if i >= a.load.Reuse.Layers && !a.needsStub(l) && !slices.ContainsFunc(pending, same) {
			pending = append(pending, &pendingLayer{Layer: l})
		}
	}
	return pending
}

func (a *archive) writeLayer(ctx context.Context, w *tarWriter, p *pendingLayer, budget *unpack.Budget) error {
	d := a.describe(p.Layer)
	if !w.begin(d.path(), d.Size) {
		return w.err
	}
	if p.early == nil {
		p.size, p.err = a.download(ctx, w.out, p.Layer, budget)
	} else {
		<-p.early
		if p.err == nil {
			_, p.err = p.content.WriteTo(w.out)
		}
	}
	if p.err != nil || p.size == d.Size {
		return p.err
	}
	if p.Blob != "" || a.corrected {
		return fmt.Errorf("%w (%v)", unpack.ErrInvalid, errWrongSize)
	}
	return errWrongSize
}

// correctSizes downloads all layers that the engine lacks, only to find out their sizes.
func (a *archive) correctSizes(ctx context.Context) error {
	a.corrected = true
	budget := &unpack.Budget{Bytes: a.recipe.MaxUnpacked}
	for i := a.load.Reuse.Layers; i < len(a.recipe.Layers); i++ {
		l := &a.recipe.Layers[i]
		size, err := a.download(ctx, io.Discard, *l, budget)
		if err != nil {
			return err
		}
		l.Bytes = size
		l.Unpacked = max(l.Unpacked, size)
	}
	return nil
}

// download writes a layer as the archive needs it, and returns its real size. It writes no more bytes than the archive
// expects.
func (a *archive) download(ctx context.Context, to io.Writer, l Layer, budget *unpack.Budget) (size int64, err error) {
	cut := &cutWriter{to: to, limit: a.describe(l).Size}
	source := l.source(&a.arrived, true)
	switch {
	case l.Blob == "":
		err = unpack.Verify(ctx, source, cut, budget)
	case a.isPlain(l):
		err = packed.Pipe(func(to io.Writer) error { return source.Copy(ctx, to) }, func(from io.Reader) error {
			plain, _, err := packed.NewReader(bufio.NewReader(from))
			if err == nil {
				_, err = io.Copy(cut, plain)
			}
			return err
		})
	default:
		// A stored layer needs no proof of access, and the engine checks its digest.
		err = source.Copy(ctx, cut)
	}
	return cut.size, err
}

// cutWriter passes on the first limit bytes, and counts all bytes.
type cutWriter struct {
	to          io.Writer
	limit, size int64
}

func (w *cutWriter) Write(p []byte) (int, error) {
	passed := p[:min(int64(len(p)), max(0, w.limit-w.size))]
	w.size += int64(len(p))
	if _, err := w.to.Write(passed); err != nil {
		return 0, err
	}
	return len(p), nil
}

// tarWriter writes files to a tar. It does nothing after its first error.
type tarWriter struct {
	out *tar.Writer
	err error
}

func (w *tarWriter) begin(name string, size int64) (ok bool) {
	if w.err == nil {
		w.err = w.out.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: name, Size: size, Mode: 0o600})
	}
	return w.err == nil
}

func (w *tarWriter) file(name string, content []byte) {
	if w.begin(name, int64(len(content))) {
		_, w.err = w.out.Write(content)
	}
}

func (w *tarWriter) blob(mediaType string, content []byte) descriptor {
	digest := fmt.Sprintf("sha256:%x", sha256.Sum256(content))
	d := descriptor{MediaType: mediaType, Digest: digest, Size: int64(len(content))}
	w.file(d.path(), content)
	return d
}

func encode(document any) []byte {
	text, _ := json.Marshal(document) // The documents have only strings and numbers, so Marshal does not fail.
	return text
}
