package calls

import (
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"ecs/internal/sandbox"
)

// maxCommandLine is how many bytes of a process's arguments are listed, and maxStatus is how many of its
// status are read.
const maxCommandLine, maxStatus = 1 << 10, 4 << 10

// processTable reads /proc, one process at a time. It does not share the turns of package serial, because
// reading a command line waits while that process changes its memory.
type processTable struct {
	mu  sync.Mutex
	buf [maxStatus]byte
	// origins tells the processes of the start command from the others.
	origins origins
}

// list serves sandbox.OpProcesses.
func (t *processTable) list(conn *sandbox.Conn) error {
	pids, err := t.pids()
	if err != nil {
		return sandbox.Refuse(sandbox.Failed, "list the processes: %v", err)
	}
	onStart := map[int]bool{}
	for _, pid := range pids {
		if p, exists := t.describe(pid); exists {
			p.OnStart = onStart[p.Parent] || t.origins.isOnStart(p.Group)
			onStart[pid] = p.OnStart
			if err := conn.SendReply(sandbox.Reply{Process: &p}); err != nil {
				return err
			}
		}
	}
	return conn.SendReply(sandbox.Reply{})
}

func (t *processTable) pids() (pids []int, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	entries, err := os.ReadDir("/proc")
	for _, e := range entries {
		if pid, _ := strconv.Atoi(e.Name()); pid > 1 && len(pids) < sandbox.MaxProcesses {
			pids = append(pids, pid)
		}
	}
	slices.Sort(pids)
	return pids, err
}

func (t *processTable) describe(pid int) (p sandbox.Process, exists bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p = parseProcess(t.readLocked(pid, "status", maxStatus), t.readLocked(pid, "cmdline", maxCommandLine))
	group, err := unix.Getpgid(pid)
	p.PID, p.Group = pid, group
	return p, err == nil
}

// readLocked returns the beginning of a file about a process, or nothing if the process has ended.
func (t *processTable) readLocked(pid int, name string, most int) string {
	fd, err := unix.Open("/proc/"+strconv.Itoa(pid)+"/"+name, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return ""
	}
	defer unix.Close(fd)
	n, _ := unix.Read(fd, t.buf[:most])
	return string(t.buf[:max(n, 0)])
}

// parseProcess reads the files status and cmdline of proc(5).
func parseProcess(status, commandLine string) (p sandbox.Process) {
	name := ""
	for line := range strings.Lines(status) {
		key, value, _ := strings.Cut(line, ":")
		value = strings.TrimSpace(value)
		first := value
		if end := strings.IndexAny(value, " \t"); end >= 0 {
			first = value[:end]
		}
		switch key { // a number that cannot be read stays 0
		case "Name":
			name = value
		case "State":
			p.State = first
		case "PPid":
			p.Parent, _ = strconv.Atoi(first)
		case "Uid":
			p.UID, _ = strconv.Atoi(first)
		case "Threads":
			p.Threads, _ = strconv.Atoi(first)
		case "VmRSS":
			kib, _ := strconv.ParseUint(first, 10, 48)
			p.Memory = int64(kib) << 10
		}
	}
	if commandLine = strings.TrimRight(commandLine, "\x00"); commandLine == "" {
		commandLine = "[" + name + "]"
	}
	p.Argv = strings.Split(strings.ToValidUTF8(commandLine, "?"), "\x00")
	return p
}

// signalProcess serves sandbox.OpSignalProcess.
func signalProcess(conn *sandbox.Conn, pid int, signal syscall.Signal) error {
	if pid == 0 || pid == 1 || pid != int(int32(pid)) {
		return sandbox.Refuse(sandbox.Invalid, "%d is not the id of one of the task's processes: to end the task itself, cancel it", pid)
	}
	err := error(unix.ESRCH)
	if pid < 0 || unix.Tgkill(os.Getpid(), pid, 0) != nil { // kill(2) also takes the id of one of our own threads
		err = unix.Kill(pid, signal)
	}
	switch {
	case err == nil, err == unix.ESRCH && pid == sandbox.AllProcesses:
		return conn.SendReply(sandbox.Reply{})
	case err != unix.ESRCH:
		return sandbox.Refuse(sandbox.Invalid, "send the signal %d: %v", signal, err)
	case pid < 0:
		return sandbox.Refuse(sandbox.NoProcess, "the task has no process group with the id %d", -pid)
	}
	return sandbox.Refuse(sandbox.NoProcess, "the task has no process with the id %d", pid)
}
