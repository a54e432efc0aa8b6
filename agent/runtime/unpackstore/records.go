package unpackstore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/strslice"

	"ecs/internal/atomicfile"
	"ecs/internal/wait"
)

const (
	layerSuffix, imageSuffix = ".layer", ".image"
	bootIDFile               = "/proc/sys/kernel/random/boot_id"

	// flushDelay is the delay before new layers are flushed to the disk. The delay lets the task that needs the new
	// image start first, and lets many layers share one flush.
	flushDelay = 10 * time.Second
	// finalFlushTimeout limits how long a stopping agent waits for new layers to be flushed to the disk.
	finalFlushTimeout = 3 * time.Second
)

var errDamaged = errors.New("the record is damaged")

func isDamage(err error) bool { return errors.Is(err, errDamaged) || errors.Is(err, fs.ErrNotExist) }

// Record is the content of the JSON file that describes an image.
type Record struct {
	Image
	// Config is the field "config" of the image's OCI configuration. It can be large, so the Store keeps only Image in
	// memory, and reads Config from the file when it is needed.
	Config json.RawMessage `json:"config"`
}

// Settings are the fields of Record.Config that have an effect on a task.
type Settings struct {
	User, WorkingDir, StopSignal string   `json:",omitempty"`
	Env                          []string `json:",omitempty"`
	// StrSlice also accepts a single string, which old image builders have written instead of a list.
	Entrypoint, Cmd strslice.StrSlice   `json:",omitempty"`
	Volumes         map[string]struct{} `json:",omitempty"`
}

// ReadRecord reads the record of an image.
func ReadRecord(path string) (r Record, err error) {
	err = readJSON(path, &r)
	if err == nil && slices.ContainsFunc(r.storeDirs(), func(name string) bool { return !isName(name) }) {
		err = errDamaged
	}
	return r, err
}

// storeDirs returns the names of the image's directories inside the Store. It omits the layers that are reused from
// Docker Engine, which have absolute paths.
func (i *Image) storeDirs() (names []string) {
	for _, l := range i.Layers {
		if !filepath.IsAbs(l.Dir) {
			names = append(names, l.Dir)
		}
	}
	return append(names, i.Top)
}

// Lower returns the lowerdir list for a container's overlayfs mount, with the top layer first. If a layer occurs twice
// in the image, only its higher position is listed, because Linux refuses duplicate directories. The container sees the
// same files either way, because the higher occurrence hides the lower one.
func (i *Image) Lower() []string {
	dirs := []string{i.Top}
	for _, l := range slices.Backward(i.Layers) {
		if !slices.Contains(dirs, l.Dir) {
			dirs = append(dirs, l.Dir)
		}
	}
	return dirs
}

func readJSON(path string, into any) error {
	text, err := os.ReadFile(path)
	if err == nil && json.Unmarshal(text, into) != nil {
		return errDamaged
	}
	return err
}

func writeJSON(path string, value any) error {
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return atomicfile.Write(path, text, 0o600)
}

func (l *layer) save() error { return writeJSON(l.dir+layerSuffix, l) }

// Open loads the layers and images that earlier runs of the agent have left in dir. The directory need not exist. Open
// does nothing if the Store has already opened dir.
//
// A layer's tar may contain files in a directory without an entry for the directory itself. If inherits is true, such a
// directory keeps the owner and the mode that it has in lower layers, as with containerd. Otherwise the directory
// belongs to root, as with Docker Engine's classic image store.
func (s *Store) Open(dir string, inherits bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dir == dir {
		return nil
	}
	boot, err := os.ReadFile(bootIDFile)
	if err != nil {
		return err
	}
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	s.dir = dir
	s.inherits = inherits
	s.boot = strings.TrimSpace(string(boot))
	s.resetLocked()
	for _, e := range entries {
		if err := s.loadLocked(e.Name()); err != nil {
			// Discard everything that was loaded so far. If an image has not been loaded, its layers would look unused,
			// and could be deleted while containers still use them.
			s.dir = ""
			s.resetLocked()
			return err
		}
	}
	wait.Notify(s.needsFlush)
	wait.Notify(s.opened)
	return nil
}

// Opened returns a channel that receives a value after Open has loaded the layers and images from the disk. Only one
// receiver gets the value.
func (s *Store) Opened() <-chan struct{} { return s.opened }

func (s *Store) resetLocked() {
	s.layers = map[string]*layer{}
	s.byKey = map[string]*layer{}
	s.images = map[string]*image{}
	s.byName = map[string][]*image{}
}

// loadLocked loads one entry of the Store's directory: a layer's directory, a layer's record or an image's record. It
// deletes damaged records and leftover temporary files.
func (s *Store) loadLocked(entry string) (err error) {
	path := filepath.Join(s.dir, entry)
	suffix := filepath.Ext(entry)
	name := strings.TrimSuffix(entry, suffix)
	switch {
	case suffix == atomicfile.Suffix:
		err = errDamaged
	case !isName(name):
	case suffix == "":
		s.layerLocked(name)
	case suffix == layerSuffix:
		l := s.layerLocked(name)
		err = readJSON(path, l)
		// Use the layer only if its files can be trusted. l.Boot is empty if they have been flushed to the disk.
		// Otherwise it holds the id of the Linux boot during which they were written. If the machine has rebooted
		// since, a power cut may have destroyed any part of them.
		if err == nil && (l.Boot == "" || l.Boot == s.boot) {
			s.publishLocked(l)
		}
	case suffix == imageSuffix:
		var r Record
		info, statErr := os.Stat(path)
		r, err = ReadRecord(path)
		if err == nil && statErr == nil {
			s.addImageLocked(&image{Image: r.Image, file: path, lastUsed: info.ModTime()})
		}
	}
	if isDamage(err) {
		// A failed removal is harmless. The damaged file is just skipped again the next time the Store is opened.
		_ = os.Remove(path)
		return nil
	}
	return err
}

// layerLocked returns the layer with the given name. If the Store has no such layer, layerLocked adds one that is
// marked as not usable.
func (s *Store) layerLocked(name string) *layer {
	if s.layers[name] == nil {
		s.layers[name] = &layer{dir: filepath.Join(s.dir, name)}
	}
	return s.layers[name]
}

func (s *Store) publishLocked(l *layer) {
	l.usable, l.lastUsed = true, time.Now()
	for _, key := range l.Keys {
		s.byKey[key] = l
	}
}

func (s *Store) addImageLocked(i *image) {
	for _, name := range i.storeDirs() {
		l := s.layerLocked(name)
		l.users++
		i.storeLayers = append(i.storeLayers, l)
	}
	i.refs = []string{i.Ref}
	s.images[i.ID] = i
	s.byName[i.Name] = append(s.byName[i.Name], i)
}

// Run flushes new layers to the disk until ctx ends, so that the layers survive a reboot. Tasks start without waiting
// for the flush. This is safe because a crash that loses unflushed data also ends the containers that use it.
func (s *Store) Run(ctx context.Context) {
	for wait.Signal(ctx, s.needsFlush) == nil && wait.Sleep(ctx, flushDelay) == nil {
		s.flush(ctx)
	}
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), finalFlushTimeout)
	defer cancel()
	s.flush(last)
}

func (s *Store) flush(ctx context.Context) {
	s.mu.Lock()
	dir := s.dir
	fresh := slices.DeleteFunc(slices.Collect(maps.Values(s.layers)), func(l *layer) bool {
		return !l.usable || l.Boot == ""
	})
	s.mu.Unlock()
	if len(fresh) == 0 {
		return
	}
	err := syncFileSystem(ctx, dir)
	if err != nil && ctx.Err() == nil {
		s.log.Warn("new layers of images could not be flushed to the disk, so they will be fetched again",
			"dir", dir, "err", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range fresh {
		if l.usable && err == nil {
			l.Boot = ""
			_ = l.save() // If this fails, the record still says "not flushed", so a reboot discards the layer.
		} else if exitErr, ok := errors.AsType[*exec.ExitError](err); ok && exitErr.Exited() {
			// The flush failed, so stop using the layer. Retrying would be unsafe: Linux reports a failed write only
			// once, so a second flush could succeed although the layer is damaged.
			s.retireLocked(l)
		}
	}
}

// syncFileSystem flushes the file system that contains dir. It stops waiting for the flush when ctx ends.
//
// The flush runs in a child process, because no signal can interrupt syncfs(2). An agent that was killed during its own
// syncfs call could not exit and restart until the flush had finished. The leases of its tasks could expire in the
// meantime.
func syncFileSystem(ctx context.Context, dir string) error {
	child := exec.Command("sync", "-f", dir)
	stderr, err := child.StderrPipe()
	if err == nil {
		err = child.Start()
	}
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { stderr.Close() })()
	output, err := io.ReadAll(stderr)
	if err != nil {
		return errors.Join(err, child.Process.Release())
	}
	if err := child.Wait(); err != nil {
		return fmt.Errorf("%w: %s", err, output)
	}
	return nil
}
