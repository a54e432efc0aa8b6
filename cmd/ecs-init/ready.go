package main

import (
	"cmp"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime/container/initwire"
)

// preparation is what the second stage prepares before it gets a start request.
type preparation struct {
	err               error // reported when the start request comes
	ignored           []uintptr
	accounts          accounts // read before the start request's files are written
	oomScoreAdj, null int      // open files
}

// open changes to user 0, which reads the container's own files, and opens what every
// start request needs.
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

// prepareEarly does everything that does not depend on the start request.
func prepareEarly() preparation {
	var b preparation
	b.err = b.open()
	for s := uintptr(1); s <= lastSignal; s++ {
		var action [4]uint64
		err := onThread(unix.SYS_RT_SIGACTION, s, 0, uintptr(unsafe.Pointer(&action)), 8)
		if err == nil && action[0] == ignore {
			b.ignored = append(b.ignored, s)
		}
	}
	return b
}
