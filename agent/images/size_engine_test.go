//go:build engine || full

package images_test

import (
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"ecs/agent/runtime"
	"ecs/test/fake/registry"
)

// stallingWriter sends the first bytes of an answer, and then waits for the end of ctx.
type stallingWriter struct {
	http.ResponseWriter
	ctx  context.Context
	left int
}

func (w *stallingWriter) Write(p []byte) (int, error) {
	n, err := w.ResponseWriter.Write(p[:min(len(p), w.left)])
	if w.left -= n; w.left == 0 {
		<-w.ctx.Done()
		return n, w.ctx.Err()
	}
	return n, err
}

// The limit on the size of the images that the engine pulls itself relies on this.
func TestTheEngineTellsALayersSizeBeforeItHasTheLayer(t *testing.T) {
	const size = 4 << 20
	e, reg, noise := newEngine(t), registry.New(), make([]byte, size)
	rand.Read(noise)
	digest, err := reg.Push("large", "1", registry.Image{Files: map[string][]byte{"/a": noise}})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		reg.ServeHTTP(&stallingWriter{w, ctx, size / 2}, r)
	}))
	defer server.Close()
	defer cancel()
	ref := server.Listener.Addr().String() + "/large@" + digest
	var told int64
	err = e.Pull(ctx, ref, nil, func(_, n int64) {
		if told = n; n >= size {
			cancel()
		}
	})
	if !errors.Is(err, context.Canceled) || told < size || told > size+size/100 {
		t.Errorf("got the size %d and %v, want about %d and the cancellation", told, err, size)
	}
	if _, err := e.Inspect(t.Context(), ref); !errors.Is(err, runtime.ErrNoImage) {
		t.Errorf("got %v, want no image", err)
	}
}
