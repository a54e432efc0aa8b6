//go:build full && long

package system

import (
	"context"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"ecs/proto/api"
	"ecs/test/fake/layers"
	"ecs/test/fake/registry"
	"ecs/test/fake/store"
	harness "ecs/test/harness/cluster"
	"ecs/test/harness/disk"
	"ecs/test/harness/engine"
	"ecs/test/images"
)

// downloader is a cluster whose only agent has its own engine, and gets its images from one source.
type downloader struct {
	*cluster
	hub *registry.Pusher // nil: the images are stored in the cluster
}

var imageSources = []string{"registry", "stored"}

func newDownloader(t *testing.T, e *engine.Engine, source, hub string, flags ...string) downloader {
	e.Reach(t, hub)
	d := downloader{cluster: &cluster{harness.OwnWithEngines(t, []*engine.Engine{e}, append(flags, "--controls", "1", "--default-registry", hub)...)}}
	if source == "registry" {
		d.hub = registry.NewPusher(hub)
	}
	return d
}

// push returns the name of a new image with busybox and one more layer.
func (d downloader) push(t *testing.T, name string, top layers.Layer) string {
	t.Helper()
	busybox, err := images.BusyboxTar(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	ref := api.StoredImagePrefix + name
	if d.hub != nil {
		ref, err = d.hub.Push(t.Context(), name, layers.Of(busybox), top)
	} else {
		_, _, err = layers.Push(t.Context(), d.Client(t), name, layers.Of(busybox), top)
	}
	if err != nil {
		t.Fatal(err)
	}
	return ref
}

// seesAllFiles runs a task that checks the files of layers.Generated.
func (d downloader) seesAllFiles(t *testing.T, image, dir string) {
	t.Helper()
	d.prints(t, "run", "--pull-timeout=30m", image, "/bin/md5sum", "-c", "/"+dir+"/sums")
}

// dam stalls all downloads of blobs once they have used up a number of bytes, and until open is closed.
type dam struct {
	left atomic.Int64
	open chan struct{}
}

// before serves a handler behind the dam until the end of the test, and returns the address.
func (d *dam) before(t *testing.T, next http.Handler) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/blob") {
			w = dammedWriter{w, d, r.Context()}
		}
		next.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

type dammedWriter struct {
	http.ResponseWriter
	dam     *dam
	request context.Context
}

func (w dammedWriter) Write(p []byte) (int, error) {
	if w.dam.left.Add(-int64(len(p))) < 0 {
		select {
		case <-w.dam.open:
		case <-w.request.Done():
			return 0, w.request.Err()
		}
	}
	return w.ResponseWriter.Write(p)
}

func TestADownloadOfAKilledAgentLeavesNoPartialLayer(t *testing.T) {
	layer := layers.Generated("data", 128, 1)
	for _, source := range imageSources {
		t.Run(source, func(t *testing.T) {
			flow := &dam{open: make(chan struct{})}
			flow.left.Store(1 << 40)
			hub := flow.before(t, httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: registry.StartDistribution(t, nil).Host}))
			objects := "s3://" + store.Bucket + "?endpoint=http://" + flow.before(t, store.New(t))
			e := engine.Start(t, engine.Options{Disk: 2 << 30, Current: engine.CurrentIsWanted()})
			d := newDownloader(t, e, source, hub, "--object-store", objects)
			used := func() int64 {
				bytes, err := disk.Usage(string(e.Disk))
				if err != nil {
					t.Fatal(err)
				}
				return bytes
			}
			d.seesAllFiles(t, d.push(t, "first", layers.Generated("first", 1, 1)), "first") // The agent now has what any task needs.
			image, before, agent := d.push(t, "app", layer), used(), d.Agents()[0]

			flow.left.Store(int64(len(layer.Gzip)) * 3 / 4)
			id := d.prints(t, "run", "-d", image, "/bin/true")
			harness.Within(t, 2*time.Minute, "a part of the layer is on the disk", func() bool { return flow.left.Load() < 0 && used() > before+32<<20 })
			harness.Signal(t, agent.PID, syscall.SIGKILL)
			d.Cancel(t, 0, id) // so that no second download can clean up after the first
			d.Restart(t, agent)
			d.Back(t, agent)
			harness.Within(t, time.Minute, "the partial files are gone", func() bool { return used() < before+8<<20 })

			close(flow.open)
			d.seesAllFiles(t, image, "data")
		})
	}
}

// Each image has a new cluster, so that the peaks are its own. The compressed sizes differ by far more than the peaks
// may, so the test also notices a daemon that holds only the compressed bytes. With -short the images are tiny.
func TestADownloadOfTenTimesTheSizeNeedsNoMoreMemory(t *testing.T) {
	mib := 1000
	if testing.Short() {
		mib = 20
	}
	small, large := layers.Generated("data", mib, 10), layers.Generated("data", 10*mib, 10)
	for _, source := range imageSources {
		t.Run(source, func(t *testing.T) {
			usual := peaksWith(t, "small", source, small)
			for role, peak := range peaksWith(t, "large", source, large) {
				t.Logf("%s: %d MiB for an image of %d MiB, and %d MiB for ten times as much", role, usual[role]>>20, mib, peak>>20)
				// The peak depends on the moments at which garbage is collected.
				if most := usual[role]*5/4 + 32<<20; peak > most {
					t.Errorf("%s: got a peak of %d MiB, want at most %d MiB", role, peak>>20, most>>20)
				}
			}
		})
	}
}

// peaksWith pushes and runs an image in a subtest, and returns the peaks of resident memory by role.
func peaksWith(t *testing.T, name, source string, layer layers.Layer) map[string]int64 {
	peaks := map[string]int64{}
	if !t.Run(name, func(t *testing.T) {
		d := newDownloader(t, engine.Start(t, engine.Options{Current: engine.CurrentIsWanted()}), source, registry.StartDistribution(t, nil).Host)
		d.seesAllFiles(t, d.push(t, "app", layer), "data")
		for _, n := range d.Nodes {
			peaks[n.Role] = harness.Memory(t, n.PID, "VmHWM")
		}
	}) {
		t.FailNow()
	}
	return peaks
}
