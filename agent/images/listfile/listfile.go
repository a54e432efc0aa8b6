// Package listfile keeps a list of images in a file for the agent's next process.
package listfile

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"sync"
	"time"

	"ecs/internal/atomicfile"
)

// File keeps a map as JSON for the agent's next process. It does nothing if its path is empty.
type File struct {
	path    string
	log     *slog.Logger
	saving  sync.Mutex     // several pulls may end at the same time
	writing sync.WaitGroup // see WriteSoon
}

// New returns the File at a path.
func New(path string, log *slog.Logger) *File { return &File{path: path, log: log} }

// Wait returns when the writes that WriteSoon has begun are complete.
func (f *File) Wait() { f.writing.Wait() }

// Read returns the map in a file, or an empty one. loss tells the operator what follows if the file is damaged.
func Read[K ~string, V any](f *File, loss string) map[K]V {
	var list map[K]V
	text, err := os.ReadFile(f.path)
	if err == nil {
		err = json.Unmarshal(text, &list)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		f.log.Warn("a list of images can't be read", "path", f.path, "consequence", loss, "err", err)
	}
	if err != nil || list == nil {
		return make(map[K]V)
	}
	return list
}

// Write replaces the file by the list, which it reads under the lock.
func (f *File) Write(lock sync.Locker, list any) {
	if f.path == "" {
		return
	}
	f.saving.Lock()
	defer f.saving.Unlock()
	lock.Lock()
	text, err := json.Marshal(list)
	lock.Unlock()
	if err == nil {
		err = atomicfile.Write(f.path, text, 0o600)
	}
	if err != nil {
		f.log.Warn("can't save a list of images", "path", f.path, "err", err)
	}
}

// WriteSoon is Write, but goes on in the background after a second, so that a disk which hangs does not hold a task.
func (f *File) WriteSoon(lock sync.Locker, list any) {
	written, done := context.WithTimeout(context.Background(), time.Second)
	f.writing.Go(func() {
		defer done()
		f.Write(lock, list)
	})
	<-written.Done()
}
