package container

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"ecs/agent/runtime/container/initwire"
	"ecs/agent/runtime/savewriter"
	"ecs/internal/atomicfile"
	"ecs/internal/task"
)

const (
	recordEnd = ".json"
	// historyEnd is the suffix of the name of a container's savewriter.History. The history is stored beside the
	// container's directory, so that the container can't access it.
	historyEnd = ".saves"
	// offlineName is the name of the directory that holds the offlineFiles.
	offlineName = "offline"
)

// offlineFiles are the files in /etc of a container without a network. /etc/hosts is not among them, because init
// writes that file.
var offlineFiles = map[string]string{
	"hostname":    Hostname + "\n",
	"resolv.conf": "# no network, except for the task's list of hosts if it has one\nnameserver 127.0.0.1\n",
}

// Dirs is the agent's state directory. Each container has a subdirectory there, which is mounted in the container.
// Beside each subdirectory is a record file, with which the agent's next process finds the container again.
type Dirs struct {
	root         string
	init, helper *program
	mu           sync.Mutex // mu is held while the offlineFiles are checked and written.

	listed struct {
		sync.Mutex
		dirs map[task.AttemptID]Dir // dirs caches the last result of Dirs.list, and may be outdated.
	}
}

// NewDirs returns the state directory at root, without any I/O. binary is the path of ecs-init,
// and ecs-helper is expected in the same directory.
func NewDirs(root, binary string) *Dirs {
	return &Dirs{root: root,
		// Every user may execute init, but not read it. The helper must be readable: with userns-remap, the kernel
		// would otherwise deny the helper access to its own files in /proc.
		init:   &program{root: root, source: binary, prefix: "init-", mode: 0o711, role: "the program that is PID 1 of containers"},
		helper: &program{root: root, source: filepath.Join(filepath.Dir(binary), "ecs-helper"), prefix: "helper-", mode: 0o755, role: "the program that reads and writes files in containers"}}
}

// Install copies ecs-init into the state directory, so that the containers' directories can hard-link to it. Install
// returns the path of the copy.
func (h *Dirs) Install() (string, error) { return h.init.install() }

// HasHelper reports whether ecs-helper is installed. Without ecs-helper, tasks can't accept commands.
func (h *Dirs) HasHelper() bool {
	_, err := os.Stat(h.helper.source)
	return err == nil
}

// OfflineFiles returns the host paths of the files that a container without a network needs in /etc. For such a
// container, the engine supplies only some of these files, or none.
func (h *Dirs) OfflineFiles() (files []string, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	path := filepath.Join(h.root, offlineName)
	err = os.MkdirAll(path, 0o755)
	for name, want := range offlineFiles {
		file := filepath.Join(path, name)
		files = append(files, file)
		if there, gone := os.ReadFile(file); gone != nil || string(there) != want {
			err = errors.Join(err, atomicfile.Write(file, []byte(want), 0o644))
		}
	}
	if err != nil {
		return nil, fmt.Errorf("write the /etc files of containers without network: %w", err)
	}
	slices.Sort(files)
	return files, nil
}

// Dir holds the paths of one container's directory and record on the host. The directory is never renamed. The record's
// name contains the attempt ID. Both names end in the same random number.
type Dir struct{ Path, record string }

// Plan is what a Driver needs to build a container.
type Plan struct {
	AttemptID task.AttemptID
	Shape     task.Shape
	Dir       Dir    // Dir must be mounted in the container at initwire.Dir.
	Nonce     string // Nonce must be passed to init in its environment.
}

// Plan makes the directory of a new container and hard-links ecs-init into it. Plan also removes the records of earlier
// containers of the same attempt.
func (h *Dirs) Plan(t task.AttemptID, s task.Shape) (Plan, error) {
	binary, err := h.Install()
	if err != nil {
		return Plan{}, err
	}
	if err := h.forget(t); err != nil {
		return Plan{}, fmt.Errorf("forget an earlier container: %w", err)
	}
	path, err := os.MkdirTemp(h.root, DirPrefix(t))
	if err != nil {
		return Plan{}, fmt.Errorf("make the attempt's directory: %w", err)
	}
	err = errors.Join(os.Chmod(path, 0o711), os.Link(binary, filepath.Join(path, initwire.Binary)))
	if err != nil {
		return Plan{}, errors.Join(fmt.Errorf("make the attempt's directory: %w", err), os.RemoveAll(path))
	}
	return Plan{t, s, Dir{path, path + recordEnd}, rand.Text()}, nil
}

// assign renames the record of a warm container, so that the name contains attempt t. Like Plan, assign removes the
// records of earlier containers of the same attempt.
func (h *Dirs) assign(warm Dir, t task.AttemptID) (Dir, error) {
	if err := h.forget(t); err != nil {
		return Dir{}, fmt.Errorf("forget an earlier container: %w", err)
	}
	to := filepath.Join(h.root, DirPrefix(t)+suffixOf(warm.Path)[1:]+recordEnd)
	if err := os.Rename(warm.record, to); err != nil {
		return Dir{}, fmt.Errorf("give the container's record to the attempt: %w", err)
	}
	return Dir{warm.Path, to}, nil
}

// suffixOf returns the random number at the end of a name. A container's directory, record and history all have the
// same number.
func suffixOf(name string) string { return filepath.Ext(withoutEnd(name)) }

func withoutEnd(name string) string {
	return strings.TrimSuffix(strings.TrimSuffix(name, recordEnd), historyEnd)
}

func (h Dir) history() savewriter.History { return savewriter.History(h.Path + historyEnd) }

// RelatedPaths returns the paths of a container's directory and record, given one of them.
func RelatedPaths(name string) (found []string) {
	root := filepath.Dir(name)
	// ReadDir fails if the directory was removed or is on another machine. There are no related paths then.
	entries, _ := os.ReadDir(root)
	for _, e := range entries {
		if _, ok := AttemptIDOfDir(e.Name()); ok && suffixOf(e.Name()) == suffixOf(name) {
			found = append(found, filepath.Join(root, e.Name()))
		}
	}
	return found
}

// DirPrefix returns the prefix of the names of an attempt's record and directory. A random number follows the prefix,
// because an attempt can have several containers. The directory of a warm container keeps its original name, and so
// does not get the attempt's prefix.
func DirPrefix(t task.AttemptID) string { return fmt.Sprintf("%s.%d.%d.", t.Task, t.Attempt, t.Epoch) }

// AttemptIDOfDir parses the name of a directory or record.
func AttemptIDOfDir(name string) (t task.AttemptID, ok bool) {
	// The parts are the random number, the epoch and the attempt. They are cut from the end of the name, because a task
	// ID may contain dots.
	var part [3]string
	name = withoutEnd(name)
	for i := range part {
		dot := strings.LastIndexByte(name, '.')
		if dot <= 0 {
			return t, false
		}
		name, part[i] = name[:dot], name[dot+1:]
	}
	attempt, err1 := strconv.Atoi(part[2])
	epoch, err2 := strconv.ParseUint(part[1], 10, 64)
	return task.AttemptID{Task: task.ID(name), Attempt: attempt, Epoch: epoch}, err1 == nil && err2 == nil
}

// NamesOf returns the names of an attempt's directories and records in dir, which need not exist. Every start calls
// NamesOf, so to save time it neither sorts the names nor parses the names of other attempts.
func NamesOf(dir string, t task.AttemptID) ([]string, error) {
	f, err := os.Open(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	names, err := f.Readdirnames(0)
	prefix := DirPrefix(t)
	return slices.DeleteFunc(names, func(name string) bool {
		if !strings.HasPrefix(name, prefix) {
			return true
		}
		// A task ID may contain dots, so the name of another task's attempt can have the same prefix.
		of, ok := AttemptIDOfDir(name)
		return !ok || of != t
	}), err
}

// Sweep removes the directories and records of all attempts for which keep returns false.
func (h *Dirs) Sweep(keep func(task.AttemptID) bool) error {
	entries, err := os.ReadDir(h.root)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		// An incomplete listing could lack the record that protects a directory from removal.
		return err
	}
	// claimed is keyed by the random number, because a warm container's directory is not named after its attempt.
	claimed := map[string]bool{}
	for _, e := range entries {
		if t, ok := AttemptIDOfDir(e.Name()); ok && keep(t) {
			claimed[suffixOf(e.Name())] = true
		}
	}
	for _, e := range entries {
		if _, ok := AttemptIDOfDir(e.Name()); ok && !claimed[suffixOf(e.Name())] {
			err = errors.Join(err, os.RemoveAll(filepath.Join(h.root, e.Name())))
		}
	}
	return err
}

// giveTar makes a tar archive visible in the container. The archive is made readable for all users, because with
// userns-remap the container's root is not the user of this process. giveTar creates a hard link, so the archive must
// be on the same file system as the container's directory.
func (h Dir) giveTar(path string) error {
	to := filepath.Join(h.Path, initwire.Tar)
	err := os.Chmod(path, 0o644)
	if err == nil {
		err = h.dropTar()
	}
	if err == nil {
		err = os.Link(path, to)
	}
	if err != nil {
		return fmt.Errorf("give the container the files that were sent: %w", err)
	}
	return nil
}

func (h Dir) dropTar() error {
	if err := os.Remove(filepath.Join(h.Path, initwire.Tar)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Remove removes the record and the directories. It is idempotent.
func (h Dir) Remove() error {
	return errors.Join(os.RemoveAll(h.record), os.RemoveAll(h.Path), os.RemoveAll(string(h.history())))
}
