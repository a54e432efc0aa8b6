package pressure

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"ecs/internal/cgroup"
)

// process is a process of a task, as the host sees it.
type process struct {
	pid           int
	inside, group int64 // its id and that of its group in the container
	uid, gid      int64
	threads       int64
	memory        int64 // bytes, without cached files
	zombie        bool
}

func (p process) path(name string) string { return fmt.Sprintf("/proc/%d/%s", p.pid, name) }

// numbers parses a file of /proc with lines such as "RssAnon: 12 kB". Of several numbers it takes the last.
func numbers(text string) map[string]int64 {
	all := map[string]int64{}
	for line := range strings.Lines(text) {
		name, values, _ := strings.Cut(strings.TrimSuffix(strings.TrimSpace(line), " kB"), ":")
		if n, err := strconv.ParseInt(values[strings.LastIndexAny(values, " \t")+1:], 10, 64); err == nil {
			all[name] = n
		}
	}
	return all
}

func readProcess(pid int) (p process, exists bool) {
	text, err := os.ReadFile(process{pid: pid}.path("status"))
	n := numbers(string(text))
	return process{pid: pid, inside: n["NSpid"], group: n["NSpgid"], uid: n["Uid"], gid: n["Gid"], threads: n["Threads"],
		memory: (n["RssAnon"] + n["RssShmem"] + n["VmPTE"]) << 10, zombie: strings.Contains(string(text), "\nState:\tZ")}, err == nil
}

// processes returns the container's PID 1 and its other processes.
func (t *Task) processes() (first process, others []process) {
	all, _ := cgroup.Pids(t.cgroup) // after an error there are none
	for _, pid := range all {
		switch p, exists := readProcess(pid); {
		case p.inside == 1:
			first = p
		case exists:
			others = append(others, p)
		}
	}
	return first, others
}

// has reports whether the id of a process still belongs to the task. Ids are reused soon when they are short.
func (t *Task) has(p process) bool {
	groups, err := os.ReadFile(p.path("cgroup"))
	return err == nil && strings.Contains(string(groups), "/"+filepath.Base(t.cgroup)+"\n")
}

func (t *Task) kill(victims []process) {
	for _, p := range victims {
		if err := t.killOne(p); err != nil && !errors.Is(err, unix.ESRCH) {
			t.log.Warn("could not kill a process of a task", "pid", p.pid, "err", err)
			return
		}
	}
}

func (t *Task) killOne(p process) error {
	fd, err := unix.PidfdOpen(p.pid, 0)
	if err == nil {
		defer unix.Close(fd)
	}
	if !t.has(p) {
		return nil
	}
	if err != nil { // before Linux 5.3
		return unix.Kill(p.pid, unix.SIGKILL)
	}
	err = unix.PidfdSendSignal(fd, unix.SIGKILL, nil, 0)
	// The process would free its memory only when it gets a processor, which takes long among many busy tasks.
	// If this call fails, as before Linux 5.15, that is what happens.
	_, _, _ = unix.Syscall(unix.SYS_PROCESS_MRELEASE, uintptr(fd), 0, 0)
	return err
}

// shmSize returns the size of the files in the process's /dev/shm.
func (p process) shmSize() int64 {
	var s unix.Statfs_t
	if unix.Statfs(p.path("root/dev/shm"), &s) != nil || s.Type != unix.TMPFS_MAGIC {
		return 0
	}
	return int64(s.Blocks-s.Bfree) * s.Bsize
}

// emptyShm deletes what it can in the container's /dev/shm. The next scan shows whether that was enough.
func (t *Task) emptyShm(first process) {
	container, err := os.OpenRoot(first.path("root"))
	if err != nil {
		return
	}
	defer container.Close()
	dir, err := container.Open("dev/shm")
	if err != nil {
		return
	}
	defer dir.Close()
	for err == nil && t.has(first) {
		var names []string
		names, err = dir.Readdirnames(1024)
		for _, name := range names {
			_ = container.RemoveAll("dev/shm/" + name)
		}
	}
}
