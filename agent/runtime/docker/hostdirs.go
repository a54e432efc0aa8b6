package docker

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime/container/initwire"
	"ecs/internal/task"
)

const (
	// binaryPrefix is the prefix of the names of copies of ecs-init. A hash of the
	// content follows.
	binaryPrefix = "init-"
	// binaryMode lets every user execute the copy, but not read or change it.
	binaryMode = 0o711
	recordEnd  = ".json"
	// offlineName is the directory that offlineDir returns.
	offlineName = "offline"
)

// offlineFiles are the files in /etc of a container without network. Init writes its hosts.
var offlineFiles = map[string]string{
	"hostname":    hostname + "\n",
	"resolv.conf": "# no network\n",
}

var errNoStateDir = errors.New("no state directory is set for containers")

// hostDirs manages the directories of this agent's containers on the host, which are
// mounted in them. Beside each is a record of its attempt, so that the agent's next
// process finds its attempts again.
type hostDirs struct {
	root, binary string

	mu        sync.Mutex
	installed string      // path of the current copy, or empty
	source    fs.FileInfo // the file it was copied from
}

// install copies the program that is PID 1 to where directories can link to it, and
// returns the copy's path. A copy is never changed, because containers run it.
func (h *hostDirs) install() (string, error) {
	if h.root == "" {
		return "", errNoStateDir
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	info, err := os.Stat(h.binary)
	if err != nil {
		return "", fmt.Errorf("find the program that is PID 1 of containers: %w", err)
	}
	if _, gone := os.Stat(h.installed); gone == nil && os.SameFile(info, h.source) &&
		info.ModTime().Equal(h.source.ModTime()) && info.Size() == h.source.Size() {
		return h.installed, nil
	}
	path, err := h.copy()
	if err != nil {
		return "", fmt.Errorf("install the program that is PID 1 of containers: %w", err)
	}
	h.installed, h.source = path, info
	return path, nil
}

// owner is a user and its group on this machine.
type owner struct{ uid, gid int }

// chownBinary changes the owner of PID 1's program. Only the owner can read the file. If
// the root of a user namespace can't read a program, the kernel runs it as a process
// outside of that namespace, which can't access its own /proc (would_dump in the kernel's
// fs/exec.c).
func chownBinary(binary string, to owner) error {
	var now unix.Stat_t
	if err := unix.Stat(binary, &now); err != nil {
		return fmt.Errorf("find the owner of %s: %w", binary, err)
	}
	if (owner{int(now.Uid), int(now.Gid)}) == to || os.Geteuid() != 0 {
		return nil
	}
	return os.Chown(binary, to.uid, to.gid)
}

func (h *hostDirs) copy() (string, error) {
	text, err := os.ReadFile(h.binary)
	if err != nil {
		return "", err
	}
	if err := os.MkdirAll(h.root, 0o700); err != nil {
		return "", err
	}
	sum := sha256.Sum256(text)
	name := binaryPrefix + hex.EncodeToString(sum[:8])
	path := filepath.Join(h.root, name)
	if _, err = os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		err = writeAtomic(path, text, binaryMode)
	}
	if err != nil {
		return "", err
	}
	return path, h.removeOldBinaries(name)
}

// offlineDir returns the directory with the /etc files of containers without network. For
// its network "none" the engine supplies only some of them, or none.
func (h *hostDirs) offlineDir() (string, error) {
	if h.root == "" {
		return "", errNoStateDir
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	path := filepath.Join(h.root, offlineName)
	err := os.MkdirAll(path, 0o755)
	for name, want := range offlineFiles {
		file := filepath.Join(path, name)
		if there, gone := os.ReadFile(file); gone != nil || string(there) != want {
			err = errors.Join(err, writeAtomic(file, []byte(want), 0o644))
		}
	}
	if err != nil {
		return "", fmt.Errorf("write the /etc files of containers without network: %w", err)
	}
	return path, nil
}

// removeOldBinaries removes copies of earlier versions. Running containers keep their
// link.
func (h *hostDirs) removeOldBinaries(name string) error {
	old, err := filepath.Glob(filepath.Join(h.root, binaryPrefix+"*"))
	for _, path := range old {
		if filepath.Base(path) != name {
			err = errors.Join(err, os.Remove(path))
		}
	}
	return err
}

// writeAtomic writes a file that exists either with its whole content or not at all.
func writeAtomic(path string, content []byte, mode fs.FileMode) error {
	f, err := os.CreateTemp(filepath.Dir(path), ".new-")
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err = errors.Join(err, f.Chmod(mode), f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return nil
}

// hostDir is what one container has on the host: a directory, which keeps its name, and a
// record, whose name contains the attempt. Both names end in the same random number.
type hostDir struct{ path, record string }

func hostDirAt(path string) hostDir { return hostDir{path, path + recordEnd} }

// build makes the directory of an attempt, with a link to the program that is PID 1.
func (h *hostDirs) build(t task.AttemptID, binary string) (hostDir, error) {
	if err := h.forget(t); err != nil {
		return hostDir{}, fmt.Errorf("forget an earlier container: %w", err)
	}
	path, err := os.MkdirTemp(h.root, dirPrefix(t))
	if err != nil {
		return hostDir{}, fmt.Errorf("make the attempt's directory: %w", err)
	}
	err = errors.Join(os.Chmod(path, 0o711), os.Link(binary, filepath.Join(path, initwire.Binary)))
	if err != nil {
		return hostDir{}, errors.Join(fmt.Errorf("make the attempt's directory: %w", err), os.RemoveAll(path))
	}
	return hostDirAt(path), nil
}

// assign renames the record of a warm container for its attempt, which had no container
// before.
func (h *hostDirs) assign(parked hostDir, t task.AttemptID) (hostDir, error) {
	to := filepath.Join(h.root, dirPrefix(t)+suffixOf(parked.path)[1:]+recordEnd)
	if err := os.Rename(parked.record, to); err != nil {
		return hostDir{}, fmt.Errorf("give the container's record to the attempt: %w", err)
	}
	return hostDir{parked.path, to}, nil
}

// suffixOf returns the random number at the end of a name, which is the same for
// everything of one container.
func suffixOf(name string) string { return filepath.Ext(strings.TrimSuffix(name, recordEnd)) }

// related returns the paths of everything that belongs to the same container.
func (h *hostDirs) related(name string) (found []string) {
	entries, _ := os.ReadDir(h.root) // the directory was removed, or is on another machine
	for _, e := range entries {
		if _, ok := attemptIDOfDir(e.Name()); ok && suffixOf(e.Name()) == suffixOf(name) {
			found = append(found, filepath.Join(h.root, e.Name()))
		}
	}
	return found
}

// dirPrefix is the prefix of the names of an attempt's record and directory (a warm
// container's directory keeps its first name). A random number follows, as an attempt can
// have several containers.
func dirPrefix(t task.AttemptID) string { return fmt.Sprintf("%s.%d.%d.", t.Task, t.Attempt, t.Epoch) }

// attemptIDOfDir parses the name of a directory or record.
func attemptIDOfDir(name string) (t task.AttemptID, ok bool) {
	var part [3]string // number, epoch, attempt; from the end, as a task id may contain dots
	name = strings.TrimSuffix(name, recordEnd)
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

// sweep removes the directories and records of all attempts for which keep returns false.
func (h *hostDirs) sweep(keep func(task.AttemptID) bool) error {
	if h.root == "" {
		return nil
	}
	entries, err := os.ReadDir(h.root)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err // entries that are missing here may be in use
	}
	claimed := map[string]bool{} // by number: a warm container's directory is not named after its attempt
	for _, e := range entries {
		if t, ok := attemptIDOfDir(e.Name()); ok && keep(t) {
			claimed[suffixOf(e.Name())] = true
		}
	}
	for _, e := range entries {
		if _, ok := attemptIDOfDir(e.Name()); ok && !claimed[suffixOf(e.Name())] {
			err = errors.Join(err, os.RemoveAll(filepath.Join(h.root, e.Name())))
		}
	}
	return err
}

// giveTar makes a tar visible in the container, where every user may read it: with
// userns-remap, the container's root is another user than this process. It is a link, so the
// tar must be on the same file system.
func (h hostDir) giveTar(path string) error {
	to := filepath.Join(h.path, initwire.Tar)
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

func (h hostDir) dropTar() error {
	if err := os.Remove(filepath.Join(h.path, initwire.Tar)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// remove removes the record and the directory. It is idempotent.
func (h hostDir) remove() error {
	return errors.Join(os.RemoveAll(h.record), os.RemoveAll(h.path))
}
