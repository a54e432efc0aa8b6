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

	// flushAfter lets the task of a new image start before its layers are flushed, and lets many layers share one flush.
	flushAfter = 10 * time.Second
	// lastFlushWithin limits how long an agent that stops waits for the disk.
	lastFlushWithin = 3 * time.Second
)

var errDamaged = errors.New("the record is damaged")

func isDamage(err error) bool { return errors.Is(err, errDamaged) || errors.Is(err, fs.ErrNotExist) }

// Record is all that is stored about an image.
type Record struct {
	Image
	// Config is the member "config" of its OCI configuration. It can be large, so it is not kept in memory.
	Config json.RawMessage `json:"config"`
}

// Settings are the members of Record.Config that have an effect on a task.
type Settings struct {
	User, WorkingDir, StopSignal string              `json:",omitempty"`
	Env                          []string            `json:",omitempty"`
	Entrypoint, Cmd              strslice.StrSlice   `json:",omitempty"` // old builders have written a single string
	Volumes                      map[string]struct{} `json:",omitempty"`
}

// ReadRecord reads the record of an image.
func ReadRecord(path string) (r Record, err error) {
	if err = readJSON(path, &r); err == nil && slices.ContainsFunc(r.ownDirs(), func(name string) bool { return !isName(name) }) {
		err = errDamaged
	}
	return r, err
}

// ownDirs returns the names of the image's directories in its Store.
func (i *Image) ownDirs() (names []string) {
	for _, l := range i.Layers {
		if !filepath.IsAbs(l.Dir) {
			names = append(names, l.Dir)
		}
	}
	return append(names, i.Top)
}

// Lower returns the directories for the overlay of a container, the top one first. Linux refuses a directory that is named
// twice, and the upper of two equal layers hides all of the lower one anyway.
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

// Open reads what earlier processes have left in dir, which need not exist. It does nothing if that directory is open.
//
// inherits says what becomes of a directory that a layer uses but does not list. With containerd it keeps the owner and the mode
// that it has in lower layers, while Docker Engine's classic store gives it to root.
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
	s.dir, s.inherits, s.boot = dir, inherits, strings.TrimSpace(string(boot))
	s.resetLocked()
	for _, e := range entries {
		if err := s.loadLocked(e.Name()); err != nil {
			s.dir = ""
			s.resetLocked() // without all records, layers that containers use would look unused
			return err
		}
	}
	wait.Notify(s.written)
	wait.Notify(s.opened)
	return nil
}

// Opened tells one receiver that Open has read a directory.
func (s *Store) Opened() <-chan struct{} { return s.opened }

func (s *Store) resetLocked() {
	s.layers, s.byKey, s.images, s.byName = map[string]*layer{}, map[string]*layer{}, map[string]*image{}, map[string][]*image{}
}

// loadLocked reads one entry of the directory.
func (s *Store) loadLocked(entry string) (err error) {
	path, suffix := filepath.Join(s.dir, entry), filepath.Ext(entry)
	switch name := strings.TrimSuffix(entry, suffix); {
	case suffix == atomicfile.Suffix:
		err = errDamaged
	case !isName(name):
	case suffix == "":
		s.layerLocked(name)
	case suffix == layerSuffix:
		// After a power cut, any part of a layer may be missing if it had not been flushed.
		l := s.layerLocked(name)
		if err = readJSON(path, l); err == nil && (l.Boot == "" || l.Boot == s.boot) {
			s.publishLocked(l)
		}
	case suffix == imageSuffix:
		var r Record
		info, unseen := os.Stat(path)
		if r, err = ReadRecord(path); err == nil && unseen == nil {
			s.addImageLocked(&image{Image: r.Image, file: path, used: info.ModTime()})
		}
	}
	if isDamage(err) {
		_ = os.Remove(path) // the next process would ignore it too
		return nil
	}
	return err
}

// layerLocked returns the layer with that name. If there is none, it adds one that is not whole.
func (s *Store) layerLocked(name string) *layer {
	if s.layers[name] == nil {
		s.layers[name] = &layer{dir: filepath.Join(s.dir, name)}
	}
	return s.layers[name]
}

func (s *Store) publishLocked(l *layer) {
	l.whole, l.used = true, time.Now()
	for _, key := range l.Keys {
		s.byKey[key] = l
	}
}

func (s *Store) addImageLocked(i *image) {
	for _, name := range i.ownDirs() {
		l := s.layerLocked(name)
		l.users++
		i.own = append(i.own, l)
	}
	i.refs = []string{i.Ref}
	s.images[i.ID], s.byName[i.Name] = i, append(s.byName[i.Name], i)
}

// Run flushes new layers to the disk until ctx ends, so that they outlast the boot. No task waits for that, because no
// container outlasts the boot either.
func (s *Store) Run(ctx context.Context) {
	for wait.Signal(ctx, s.written) == nil && wait.Sleep(ctx, flushAfter) == nil {
		s.flush(ctx)
	}
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastFlushWithin)
	defer cancel()
	s.flush(last)
}

func (s *Store) flush(ctx context.Context) {
	s.mu.Lock()
	dir, fresh := s.dir, slices.DeleteFunc(slices.Collect(maps.Values(s.layers)), func(l *layer) bool { return !l.whole || l.Boot == "" })
	s.mu.Unlock()
	if len(fresh) == 0 {
		return
	}
	err := syncFileSystem(ctx, dir)
	if err != nil && ctx.Err() == nil {
		s.log.Warn("new layers of images could not be flushed to the disk, so they will be fetched again", "dir", dir, "err", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range fresh {
		if l.whole && err == nil {
			l.Boot = ""
			_ = l.save() // it is otherwise fetched again after the next boot
		} else if failed, ok := errors.AsType[*exec.ExitError](err); ok && failed.Exited() { // Linux reports a lost write only once
			s.retireLocked(l)
		}
	}
}

// syncFileSystem leaves the system call to a child. No signal interrupts that call, and an agent that is killed has to
// be back within its leases. For the same reason, the child is not waited for once ctx has ended.
func syncFileSystem(ctx context.Context, dir string) error {
	child := exec.Command("sync", "-f", dir)
	ended, err := child.StderrPipe()
	if err == nil {
		err = child.Start()
	}
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { ended.Close() })()
	said, err := io.ReadAll(ended)
	if err != nil {
		return errors.Join(err, child.Process.Release())
	}
	if err := child.Wait(); err != nil {
		return fmt.Errorf("%w: %s", err, said)
	}
	return nil
}
