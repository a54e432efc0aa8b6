package process

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime/container/initwire"
	"ecs/cmd/ecs-init/calls/serial"
	"ecs/internal/sandbox"
)

const noticeFile = initwire.Dir + "/" + initwire.Shortages

// memoryFiles are the container's view of its own cgroup, in v2 and in v1.
var memoryFiles = []struct{ events, limit, usage, peak string }{
	{"/sys/fs/cgroup/memory.events", "/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/memory.current", ""},
	{"/sys/fs/cgroup/memory/memory.oom_control", "/sys/fs/cgroup/memory/memory.limit_in_bytes",
		"/sys/fs/cgroup/memory/memory.usage_in_bytes", "/sys/fs/cgroup/memory/memory.max_usage_in_bytes"},
}

// shortages finds out whether the kernel or the agent has killed processes for lack of a resource.
type shortages struct {
	lender    Lender
	events    int    // the open file that counts the kernel's kills, or -1
	limit     int64  // of the memory, in bytes
	peak      string // the file with the most memory that was used, if events lacks atLimit
	limitFile string
	usageFile string
	seen      atomic.Int64
}

// kills changes whenever a process is killed.
type kills struct {
	byKernel int64
	atLimit  int64 // how often the container's own limit was the cause
	// The agent may shorten its file of notices, so the size alone could repeat.
	noticeBytes int64
	noticeTime  unix.Timespec
}

func watchShortages(lender Lender) *shortages {
	s := &shortages{lender: lender, events: -1}
	for _, files := range memoryFiles {
		if fd, err := unix.Open(files.events, unix.O_RDONLY|unix.O_CLOEXEC, 0); err == nil {
			limit, _ := os.ReadFile(files.limit) // the two files come together
			s.events, s.limit, s.limitFile, s.usageFile, s.peak = fd, numberAfter(string(limit), ""), files.limit, files.usage, files.peak
			break
		}
	}
	return s
}

// count returns the kills so far. After a new one it borrows memory, because the kill of a small process
// frees too little for the next call.
func (s *shortages) count() (k kills) {
	serial.Do(func() {
		var text [256]byte
		if n, err := unix.Pread(s.events, text[:], 0); err == nil {
			k.byKernel, k.atLimit = numberAfter(string(text[:n]), "\noom_kill "), numberAfter(string(text[:n]), "\noom ")
		}
		var notices unix.Stat_t
		if unix.Stat(noticeFile, &notices) == nil {
			k.noticeBytes, k.noticeTime = notices.Size, notices.Mtim
		}
	})
	if s.seen.Swap(k.byKernel) != k.byKernel {
		repay := s.lender.Borrow(0)
		repay()
	}
	return k
}

// borrowIfTight borrows memory if the container is so close to its limit that another call might not fit.
func (s *shortages) borrowIfTight() {
	var usage []byte
	serial.Do(func() { usage, _ = os.ReadFile(s.usageFile) }) // after an error nothing is borrowed
	if len(usage) > 0 && s.limit-numberAfter(string(usage), "") < initwire.CallMemory {
		repay := s.lender.Borrow(0)
		repay()
	}
}

// checkReserve refuses a command that could use up the last of the memory that the node lends. PID 1 and
// file calls need that.
func (s *shortages) checkReserve() error {
	if s.count().byKernel == 0 || !s.isInReserve() {
		return nil
	}
	repay := s.lender.Borrow(0) // the agent lowers the limit if memory was freed meanwhile
	if repay(); !s.isInReserve() {
		return nil
	}
	return sandbox.Refuse(sandbox.TooMany, "the task has used up its memory limit of %d MiB and what it could borrow, so no command can start: "+
		"end processes with `ecsctl top TASK --kill all`, or remove files from /dev/shm with a file call; files can still be copied out", s.limit>>20)
}

func (s *shortages) isInReserve() bool {
	var limit []byte
	serial.Do(func() { limit, _ = os.ReadFile(s.limitFile) }) // after an error commands may start
	lent := numberAfter(string(limit), "") - s.limit
	return lent > initwire.MaxLentMemory-initwire.CallMemory && lent <= initwire.MaxLentMemory // an operator may have given it more
}

// since says why processes were killed after an earlier count, or returns "" if none were.
func (s *shortages) since(before kills) (why string) {
	now := s.count()
	if now.noticeBytes != before.noticeBytes || now.noticeTime != before.noticeTime {
		serial.Do(func() { why = lastNotice(now.noticeBytes) })
	}
	switch {
	case why != "" || now.byKernel == before.byKernel:
		return why
	case now.atLimit == before.atLimit && !s.peakedAtLimit():
		return "the node ran short of memory, and the kernel killed a process of this task: use less, or raise resources.memory_reservation"
	}
	return fmt.Sprintf("a process was killed because the task ran out of memory; its memory limit is %d MiB, which includes the files in /dev/shm", s.limit>>20)
}

// peakedAtLimit is the best sign of the cause that cgroup v1 gives.
func (s *shortages) peakedAtLimit() bool {
	const inexact = 1 << 20
	var peak []byte
	serial.Do(func() { peak, _ = os.ReadFile(s.peak) }) // empty with cgroup v2
	return numberAfter(string(peak), "") > s.limit-inexact
}

func lastNotice(size int64) string {
	file, err := os.Open(noticeFile)
	if err != nil {
		return ""
	}
	defer file.Close()
	end := make([]byte, min(size, initwire.MaxShortage+1))
	n, _ := file.ReadAt(end, size-int64(len(end)))
	text := strings.TrimSuffix(string(end[:n]), "\n")
	return text[strings.LastIndexByte(text, '\n')+1:]
}

// numberAfter returns the number between a prefix and the end of its line, or 0.
func numberAfter(text, prefix string) int64 {
	_, text, _ = strings.Cut(text, prefix)
	text, _, _ = strings.Cut(text, "\n")
	n, _ := strconv.ParseInt(text, 10, 64)
	return n
}
