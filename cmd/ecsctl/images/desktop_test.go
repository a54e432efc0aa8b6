//go:build full

package images

import (
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"ecs/test/fake/layers"
	"ecs/test/fake/registry"
	"ecs/test/harness/engine"
)

// byteCounter counts what is written to it, by any number of goroutines.
type byteCounter struct{ atomic.Int64 }

func (c *byteCounter) Write(p []byte) (int, error) {
	c.Add(int64(len(p)))
	return len(p), nil
}

// meterEngine points DOCKER_HOST to a proxy for an engine, and returns the count of the bytes that the engine sends.
func meterEngine(t *testing.T, e *engine.Engine) *byteCounter {
	socket := filepath.Join(e.Dir, "metered.sock")
	listener := must(net.Listen("unix", socket))
	t.Setenv("DOCKER_HOST", "unix://"+socket)
	sent := new(byteCounter)
	var running sync.WaitGroup
	forward := func(client net.Conn) {
		defer client.Close()
		server, err := net.Dial("unix", strings.TrimPrefix(e.Host(), "unix://"))
		if err != nil {
			t.Error(err)
			return
		}
		defer server.Close()
		running.Go(func() {
			io.Copy(server, client)
			server.Close()
		})
		io.Copy(io.MultiWriter(sent, client), server)
	}
	running.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			running.Go(func() { forward(client) })
		}
	})
	t.Cleanup(func() {
		listener.Close()
		running.Wait()
	})
	return sent
}

// Like that of Docker Desktop, this engine has the containerd store and cannot reach the loopback of ecsctl.
func TestTheContainerdStoreSendsOnlyMissingLayersFromAnywhere(t *testing.T) {
	const largeLayer = 4 << 20 // the size of the first file of a workshop
	e := engine.Start(t, engine.Options{Current: true, Buildx: true})
	t.Setenv("DOCKER_CONFIG", e.ClientConfig())
	t.Setenv("DOCKER_BUILDKIT", "1")
	sent := meterEngine(t, e)
	w := newWorkshop(t, "base", "a", "b")
	expectLargeLayers := func(what string, want int64) {
		t.Helper()
		if got := sent.Swap(0); got < want*largeLayer || got > want*largeLayer+largeLayer/4 {
			t.Errorf("%s: the engine has sent %d bytes, want %d layers of %d bytes", what, got, want, largeLayer)
		}
	}

	w.build(3, false)
	expectLargeLayers("the first build", 1)
	w.change("b", 100)
	w.build(1, false)
	expectLargeLayers("an edit", 0)
	w.lose(1)
	w.sends("images push "+w.name, 1, false)
	expectLargeLayers("a push of the middle layer", 0)

	hub := registry.New()
	server := must(hub.Listen("127.0.0.1:0"))
	defer server.Close()
	e.Reach(t, server.Host())
	var variants []registry.Image
	for _, platform := range []string{"linux/amd64", "linux/arm64"} {
		w.change("large", largeLayer)
		large := layers.Tar("large", must(os.ReadFile(filepath.Join(w.dir, "large"))))
		variants = append(variants, registry.Image{Platform: platform, Layers: [][]byte{large}})
	}
	must(hub.PushIndex("both", "1", variants...))
	both := server.Host() + "/both:1"
	for _, variant := range variants {
		e.Docker(t, "pull", "--platform", variant.Platform, both)
	}
	for _, variant := range variants {
		w.expect(t, "images push --platform "+variant.Platform+" "+both, "", 0, "sent")
		expectLargeLayers("a push for "+variant.Platform, 1)
		if got := w.config.OS + "/" + w.config.Architecture; got != variant.Platform {
			t.Errorf("got an image for %s, want %s", got, variant.Platform)
		}
	}

	// A docker program that cannot connect ecsctl to the engine saves the whole image.
	fakeDocker(t, `system*) exit 1;; *) exec `+must(exec.LookPath("docker"))+` "$@"`)
	w.change("b", 100)
	w.build(1, true)
	expectLargeLayers("an edit without a connection", 1)
}
