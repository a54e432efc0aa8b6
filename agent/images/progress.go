package images

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"ecs/internal/wait"
)

// progressEvery is how often Request.Progress is called.
const progressEvery = 250 * time.Millisecond

// meter returns the arguments of Request.Progress for one download.
type meter func() (done, total int64)

// meters connects downloads with the requests that wait for them. The zero value is ready to use.
type meters struct{ byDownload sync.Map }

// show publishes the meter of a download until end is called.
func (m *meters) show(key downloadKey, read meter) (end func()) {
	m.byDownload.Store(key, read)
	return func() { m.byDownload.Delete(key) }
}

// watch reports the progress of a download until stop has returned. report may be nil.
func (m *meters) watch(key downloadKey, report func(done, total int64)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var watching sync.WaitGroup
	watching.Go(func() {
		for done, total := int64(0), int64(0); report != nil && wait.Sleep(ctx, progressEvery) == nil; report(done, total) {
			if read, ok := m.byDownload.Load(key); ok {
				done, total = read.(meter)()
			}
		}
	})
	return func() { cancel(); watching.Wait() }
}

// downloadKey identifies a download that requests can share.
type downloadKey struct {
	name     string // repository@digest, or the key of a stored image
	unpacked bool   // see Request
	// owner is set for an unpacked image. Its download depends on the owner's other layers and downloads, which others must
	// neither see nor wait for.
	owner string
}

func (q Request) download(name string) downloadKey {
	if q.unpacked {
		return downloadKey{name, true, q.Owner}
	}
	return downloadKey{name: name}
}

// counter is a writer that only counts bytes.
type counter struct{ atomic.Int64 }

func (c *counter) Write(p []byte) (int, error) {
	c.Add(int64(len(p)))
	return len(p), nil
}
