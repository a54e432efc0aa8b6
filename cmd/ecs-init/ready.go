package main

import (
	"bytes"
	"cmp"
	"io"
	"os"
	"strconv"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime/container/initwire"
)

// populate loads the pages that this process maps from its own file, so that an order
// does not cause one page fault after the other; on a virtual machine each takes some
// microseconds. The code is in the page cache, one copy for all containers. Kernels
// before 5.14 don't support this, and load the pages when they are needed.
func populate() {
	maps, err := os.ReadFile("/proc/self/maps")
	if err != nil {
		return
	}
	for line := range bytes.Lines(maps) {
		if start, size, advice, ok := fileMapping(line); ok {
			_ = onThread(unix.SYS_MADVISE, start, size, advice)
		}
	}
}

// fileMapping parses a line of /proc/self/maps. For a mapped file it returns the address,
// the size and the advice that loads its pages.
func fileMapping(line []byte) (start, size, advice uintptr, ok bool) {
	fields := bytes.Fields(line)
	if len(fields) < 6 || fields[5][0] != '/' {
		return 0, 0, 0, false
	}
	first, last, _ := bytes.Cut(fields[0], []byte("-"))
	from, err1 := strconv.ParseUint(string(first), 16, 64)
	to, err2 := strconv.ParseUint(string(last), 16, 64)
	if err1 != nil || err2 != nil || to <= from {
		return 0, 0, 0, false
	}
	advice = unix.MADV_POPULATE_READ
	if fields[1][1] == 'w' {
		advice = unix.MADV_POPULATE_WRITE
	}
	return uintptr(from), uintptr(to - from), advice, fields[1][0] == 'r'
}

// warmUp reads and writes an order without a receiver, so that the code, heap and stack
// for the first real one are ready.
func warmUp() {
	var frames bytes.Buffer
	o := initwire.StartRequest{Argv: []string{"sh"}, Env: completeEnv(nil, "/", false)}
	if initwire.NewWriter(&frames).Send(initwire.Resume{}, o) != nil {
		return
	}
	in, out := initwire.NewReader(&frames), initwire.NewWriter(io.Discard)
	for {
		f, err := in.Next()
		if err != nil {
			return
		}
		_ = out.Pass(f)
		_, _ = f.Message()
	}
}

// preparation is what the second stage prepares before it gets an order.
type preparation struct {
	err               error // reported when the order comes
	ignored           []uintptr
	accounts          accounts // read before the order's files are written
	oomScoreAdj, null int      // open files
}

// open changes to user 0, which reads the container's own files, and opens what every
// order needs.
func (b *preparation) open() error {
	reserved := cmp.Or(syscall.Getuid(), initwire.ReservedID) // that of PID 1, which in gVisor starts this process as root
	if err := becomeRoot(); err != nil {
		return err
	}
	b.accounts = openAccounts("/etc/passwd", "/etc/group")
	b.accounts.reserved = reserved
	for _, f := range []struct {
		path string
		mode int
		fd   *int
	}{{"/proc/self/oom_score_adj", syscall.O_WRONLY, &b.oomScoreAdj}, {"/dev/null", syscall.O_RDONLY, &b.null}} {
		fd, err := syscall.Open(f.path, f.mode|syscall.O_CLOEXEC, 0)
		if err != nil {
			return &failure{initwire.BadOther, "open " + f.path, err}
		}
		*f.fd = fd
	}
	return nil
}

// prepareEarly does everything that does not depend on the order. It also runs the code
// for an order without an effect, so that code and memory are ready. The order will come
// from the returned reader.
func prepareEarly(from io.Reader) (preparation, *initwire.Reader) {
	populate()
	var b preparation
	b.err = b.open()
	for s := uintptr(1); s <= lastSignal; s++ {
		var action [4]uint64
		err := onThread(unix.SYS_RT_SIGACTION, s, 0, uintptr(unsafe.Pointer(&action)), 8)
		if err == nil && action[0] == ignore {
			b.ignored = append(b.ignored, s)
		}
	}
	_, _ = openAccounts("/etc/passwd", "/etc/group").find("", nil)
	_, _ = capget()
	_, _ = lookPath("sh", []string{"PATH=" + defaultPath})
	var first bytes.Buffer
	_ = initwire.NewWriter(&first).Send(initwire.StartRequest{Argv: []string{"sh"}, Env: completeEnv(nil, "/", false)})
	in := initwire.NewReader(io.MultiReader(&first, from))
	if f, err := in.Next(); err == nil {
		_, _ = initwire.ParseStartRequest(f.Payload)
	}
	return b, in
}
