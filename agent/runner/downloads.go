package runner

import (
	"maps"
	"sync"

	"ecs/internal/task"
)

// downloads has the progress of the attempts that wait for their image. It is safe for concurrent use.
type downloads struct {
	mu sync.Mutex
	of map[task.AttemptID]task.Download
}

// track returns a function for images.Request.Progress, and one to call when the attempt no longer waits.
func (d *downloads) track(id task.AttemptID) (progress func(done, total int64), end func()) {
	progress = func(done, total int64) {
		d.mu.Lock()
		defer d.mu.Unlock()
		if d.of == nil {
			d.of = make(map[task.AttemptID]task.Download)
		}
		d.of[id] = task.Download{Done: done, Total: total}
	}
	return progress, func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.of, id)
	}
}

// Downloads returns the progress of the attempts that wait for the download of their image.
func (f *Factory) Downloads() map[task.AttemptID]task.Download {
	f.downloads.mu.Lock()
	defer f.downloads.mu.Unlock()
	return maps.Clone(f.downloads.of)
}
