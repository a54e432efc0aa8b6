package fetch

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"

	"ecs/agent/cores"
	"ecs/agent/runtime/unpackstore/unpack"
)

var (
	// errNoStubDir means that the engine keeps its layers elsewhere than the agent has assumed.
	errNoStubDir = errors.New("the directory of a loaded layer was not found")
	errNotListed = errors.New("the agent can't save its list of images; its log says why")
)

// stub is a layer with a single empty file, which the engine gets instead of a layer with sparse files.
//
// Docker Engine fills the holes of sparse files when it unpacks a layer, so a hole of 40 GiB would take 40 GiB. The
// agent therefore lets the engine create the layer's directory from a stub, and then unpacks the real layer into that
// directory. No container uses the directory meanwhile: each stub is unique, and the Catalog hides the image until it
// is complete.
type stub struct {
	descriptor
	// marker is the random name of the stub's file. It identifies the layer's directory in both of Docker's image
	// stores.
	marker string
}

func (a *archive) needsStub(l Layer) bool { return l.Holes > 0 && a.layerDirs != "" }

// writeStub adds a new stub to an archive.
func writeStub(w *tarWriter) stub {
	marker := rand.Text()
	var content bytes.Buffer
	layer := &tarWriter{out: tar.NewWriter(&content)}
	layer.file(marker, nil)
	_ = layer.out.Close() // Writing to memory does not fail.
	return stub{descriptor: w.blob(mediaTypePlainLayer, content.Bytes()), marker: marker}
}

// emptyDir finds the stub's directory among those that match the pattern layerDirs, and removes the stub's file.
func (s stub) emptyDir(layerDirs string) (string, error) {
	dirs, _ := filepath.Glob(layerDirs) // An invalid pattern matches nothing.
	for _, dir := range dirs {
		err := os.Remove(filepath.Join(dir, s.marker))
		if err == nil {
			return dir, nil
		}
	}
	return "", errNoStubDir
}

// sendWithStubs is like send for an image whose layers with holes are replaced by stubs. It also unpacks those layers.
func (l *loader) sendWithStubs(ctx context.Context, a *archive) error {
	// The engine takes an image with empty stubs for complete. If the agent dies, only the Catalog knows better.
	saved := a.load.SaveIncomplete()
	if !saved {
		return errNotListed
	}
	// The engine may have an incomplete image from an earlier process of the agent. The new image has other stubs, and
	// would take away the tag through which the old one can be removed. Usually there is no such image, so the error is
	// ignored.
	_ = l.cfg.Engine.Remove(ctx, a.load.Tag)
	if err := l.send(ctx, a); err != nil {
		return err
	}
	err := a.fillStubs(ctx)
	if err != nil {
		// If the removal fails, the Collector removes the incomplete image later.
		_ = l.cfg.Engine.Remove(l.aborted, a.load.Tag)
	}
	return err
}

// fillStubs downloads the layers that the engine has got as stubs, and unpacks each into the directory of its stub.
func (a *archive) fillStubs(ctx context.Context) error {
	defer cores.UseAll()()
	budget := &unpack.Budget{Bytes: a.recipe.MaxUnpacked}
	for i, s := range a.stubs {
		dir, err := s.emptyDir(a.layerDirs)
		if err != nil {
			return err
		}
		source := a.recipe.Layers[i].source(&a.arrived, true)
		if _, err := unpack.Layer(ctx, dir, source, budget); err != nil {
			return err
		}
	}
	return nil
}
