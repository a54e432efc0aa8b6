package fake

import (
	"archive/tar"
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	goruntime "runtime"

	"ecs/agent/runtime"
	"ecs/internal/wait"
)

// saver implements runtime.Saver. Every image has one file, /image, which contains its id.
type saver struct{ h *handle }

// Saver implements runtime.Saveable.
func (h *handle) Saver() runtime.Saver { return saver{h} }

// Origin implements runtime.Saver.
func (s saver) Origin(ctx context.Context) (runtime.Origin, error) {
	return runtime.Origin{ID: s.h.image, Platform: "linux/" + goruntime.GOARCH, Config: []byte("{}")}, s.h.call(ctx, 0)
}

// WriteBase implements runtime.Saver.
func (s saver) WriteBase(ctx context.Context, to io.Writer) error {
	var image files
	image.put("/image", tar.Header{Typeflag: tar.TypeReg, Mode: 0o644}, []byte(s.h.image))
	_, err := s.write(ctx, to, &image)
	return err
}

// WriteLayer implements runtime.Saver. Origin names no layers.
func (saver) WriteLayer(context.Context, []runtime.Layer, int, io.Writer) (runtime.LayerSize, error) {
	return runtime.LayerSize{}, runtime.ErrCannotSave
}

// Unchanged implements runtime.Saver.
func (s saver) Unchanged(_ context.Context, q runtime.SaveRequest) bool {
	f := &s.h.files
	f.mu.Lock()
	defer f.mu.Unlock()
	layer, err := f.tarLocked("")
	if len(q.Saved) == 0 {
		return len(f.at) == 0
	}
	return err == nil && q.Saved[len(q.Saved)-1] == digestOfLayer(layer)
}

func digestOfLayer(layer []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(layer)) }

// WriteChanges implements runtime.Saver. It keeps no layer, and takes as long as SlowCopy sets.
func (s saver) WriteChanges(ctx context.Context, to io.Writer, _ runtime.SaveRequest) (runtime.Changes, error) {
	return s.write(ctx, to, &s.h.files)
}

// Suspend implements runtime.Saver. It leaves it to ending to have the container killed.
func (s saver) Suspend(ctx context.Context, to io.Writer, q runtime.SaveRequest, confirm func(runtime.Changes) error, ending func()) error {
	changes, err := s.WriteChanges(ctx, to, q)
	if err == nil {
		err = cmp.Or(confirm(changes), ctx.Err())
	}
	if err == nil {
		ending()
	}
	return err
}

func (s saver) write(ctx context.Context, to io.Writer, f *files) (c runtime.Changes, err error) {
	if err := s.h.call(ctx, s.h.view.e.delays().copying); err != nil {
		return c, err
	}
	if wait.IsClosed(s.h.done) {
		return c, runtime.ErrEnded
	}
	f.mu.Lock()
	layer, err := f.tarLocked("")
	f.saves++
	c = runtime.Changes{Layers: []string{digestOfLayer(layer)}, Freeze: f.saves}
	f.mu.Unlock()
	if err == nil {
		_, err = to.Write(layer)
	}
	return c, err
}
