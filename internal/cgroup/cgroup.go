// Package cgroup finds the processes of a control group and kills them without the engine
// that made it. It supports cgroup v1 and v2, and needs root to kill.
//
// A cgroup is identified by its directory. Under v1 that is the one in the pids
// hierarchy; its siblings in other hierarchies (freezer, cpu, memory) have the same path
// there. Under v2 there is only one.
package cgroup

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Root is the directory where cgroups are mounted.
const Root = "/sys/fs/cgroup"

// ErrUnknown means that the cgroup, or what the kernel knows of it, can't be found.
var ErrUnknown = errors.New("the cgroup is not known")

const (
	procsFile       = "cgroup.procs"
	controllersFile = "cgroup.controllers" // only v2 has it
)

// Of returns the directory of a process's cgroup. The error is fs.ErrNotExist if there is
// no such process, and ErrUnknown if its cgroup is not visible from here.
func Of(pid int) (string, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
	if errors.Is(err, unix.ESRCH) {
		err = fs.ErrNotExist
	}
	if err != nil {
		return "", fmt.Errorf("cgroup of process %d: %w", pid, err)
	}
	for _, dir := range candidates(string(text)) {
		if Exists(dir) {
			return dir, nil
		}
	}
	return "", fmt.Errorf("process %d: %w", pid, ErrUnknown)
}

// candidates returns the directories listed in /proc/PID/cgroup, the preferred one first.
func candidates(text string) []string {
	dirs := make(map[string]string) // by controller; "" is v2
	for line := range strings.Lines(text) {
		parts := strings.SplitN(strings.TrimSuffix(line, "\n"), ":", 3)
		// A path outside this process's own cgroup namespace begins with "/..".
		if len(parts) != 3 || strings.HasPrefix(parts[2], "/..") {
			continue
		}
		for _, controller := range strings.Split(parts[1], ",") {
			dirs[controller] = filepath.Join(Root, controller, parts[2])
		}
	}
	var found []string
	for _, controller := range []string{"pids", "freezer", ""} {
		if dir, ok := dirs[controller]; ok {
			found = append(found, dir)
		}
	}
	return found
}

// Exists reports whether dir is an existing cgroup.
func Exists(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, procsFile))
	return err == nil
}

// Pids returns the processes of a cgroup and of those below it. A removed cgroup has
// none. Zombies don't count.
func Pids(dir string) ([]int, error) {
	pids, err := ownPids(dir)
	if err != nil {
		return nil, err
	}
	below, err := children(dir)
	if err != nil {
		return nil, err
	}
	for _, child := range below {
		more, err := Pids(child)
		// A threaded child lists its processes in its parent.
		if err != nil && !errors.Is(err, unix.EOPNOTSUPP) {
			return nil, err
		}
		pids = append(pids, more...)
	}
	return pids, nil
}

func ownPids(dir string) ([]int, error) {
	list, err := os.ReadFile(filepath.Join(dir, procsFile))
	if isGone(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var pids []int
	for word := range bytes.FieldsSeq(list) {
		pid, err := strconv.Atoi(string(word))
		if err != nil || pid <= 0 {
			return nil, fmt.Errorf("cgroup %s: invalid pid %q", dir, word)
		}
		pids = append(pids, pid)
	}
	return pids, nil
}

// children returns the cgroups directly below dir.
func children(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if isGone(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var below []string
	for _, e := range entries {
		if e.IsDir() {
			below = append(below, filepath.Join(dir, e.Name()))
		}
	}
	return below, nil
}

// isGone reports whether the error means that a cgroup was removed, even while a file was
// open.
func isGone(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENODEV)
}

// Empty reports whether a cgroup has no process or was removed.
func Empty(dir string) bool {
	pids, err := Pids(dir)
	return err == nil && len(pids) == 0
}

// unified reports whether dir belongs to cgroup v2.
func unified(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, controllersFile))
	return err == nil
}

// sibling returns dir's counterpart in another hierarchy of v1, or "".
func sibling(dir, controller string) string {
	rest, ok := strings.CutPrefix(filepath.Clean(dir), Root+"/")
	if !ok {
		return ""
	}
	_, path, _ := strings.Cut(rest, "/") // empty at the top, which has limits inside a container
	if other := filepath.Join(Root, controller, path); Exists(other) {
		return other
	}
	return ""
}

// OOMKills returns how many processes of the cgroup the kernel has killed because it was
// out of memory. The error is ErrUnknown if the kernel does not provide the number.
func OOMKills(dir string) (int64, error) {
	if unified(dir) {
		return oomKill(filepath.Join(dir, "memory.events"))
	}
	memory := sibling(dir, "memory")
	if memory == "" {
		return 0, fmt.Errorf("count out-of-memory kills: %w", ErrUnknown)
	}
	return oomKill(filepath.Join(memory, "memory.oom_control"))
}

// oomKill returns the number after "oom_kill" in a file of names and numbers.
func oomKill(file string) (int64, error) {
	f, err := os.Open(file)
	if err != nil {
		return 0, fmt.Errorf("count out-of-memory kills: %w", errors.Join(ErrUnknown, err))
	}
	defer f.Close()
	in := bufio.NewScanner(f)
	for in.Scan() {
		if n, ok := strings.CutPrefix(in.Text(), "oom_kill "); ok {
			return strconv.ParseInt(n, 10, 64)
		}
	}
	return 0, fmt.Errorf("count out-of-memory kills: %s: %w", file, errors.Join(ErrUnknown, in.Err()))
}
