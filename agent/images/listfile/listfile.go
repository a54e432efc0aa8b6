// Package listfile keeps a list of images in a file, so that the list survives a restart of the agent.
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

// File stores a map as JSON, so that the map survives a restart of the agent. A File with an empty path stores nothing.
type File struct {
	path string
	log  *slog.Logger
	// saving serializes the writes, because several image pulls may finish and update the file at the same time.
	saving sync.Mutex
	// writing tracks the goroutines that WriteSoon has started.
	writing sync.WaitGroup
}

// New returns a File that is stored at path.
func New(path string, log *slog.Logger) *File { return &File{path: path, log: log} }

// Wait returns when the writes that WriteSoon has begun are complete.
func (f *File) Wait() { f.writing.Wait() }

// Read returns the map that is stored in f, or an empty map if the file is missing or can't be read. If the file exists
// but can't be read, Read logs a warning. The parameter consequence is a text for that warning, which tells the
// operator what happens without the file's content.
func Read[K ~string, V any](f *File, consequence string) map[K]V {
	var list map[K]V
	text, err := os.ReadFile(f.path)
	if err == nil {
		err = json.Unmarshal(text, &list)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		f.log.Warn("a list of images can't be read", "path", f.path, "consequence", consequence, "err", err)
	}
	if err != nil || list == nil {
		return make(map[K]V)
	}
	return list
}

// Write encodes the given list as JSON, and replaces the file's content with it. The given lock protects the list, so
// Write holds that lock while encoding, but not while writing the file. On failure, Write logs a warning and returns
// false.
func (f *File) Write(lock sync.Locker, list any) (ok bool) {
	if f.path == "" {
		return true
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
	return err == nil
}

// WriteSoon is like Write, but waits for at most a second, so that a hanging disk does not block a task. After that
// second, the write continues in the background.
func (f *File) WriteSoon(lock sync.Locker, list any) {
	written, done := context.WithTimeout(context.Background(), time.Second)
	f.writing.Go(func() {
		defer done()
		f.Write(lock, list)
	})
	<-written.Done()
}
