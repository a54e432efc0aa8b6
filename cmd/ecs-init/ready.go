package main

import (
	"cmp"
	"strconv"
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
func (b *preparation) open(openNull func() (int, error)) error {
	reserved := cmp.Or(syscall.Getuid(), initwire.ReservedID) // that of PID 1, which in gVisor starts this process as root
	if err := becomeRoot(); err != nil {
		return err
	}
	b.accounts = openAccounts("/etc/passwd", "/etc/group")
	b.accounts.reserved = reserved
	var err error
	if b.oomScoreAdj, err = syscall.Open("/proc/self/oom_score_adj", syscall.O_WRONLY|syscall.O_CLOEXEC, 0); err != nil {
		return &failure{initwire.BadOther, "open /proc/self/oom_score_adj", err}
	}
	if b.null, err = openNull(); err != nil {
		return &failure{initwire.BadOther, "open /dev/null", err}
	}
	return nil
}

func (b *preparation) setOOMScore(score int) error {
	if _, err := syscall.Write(b.oomScoreAdj, []byte(strconv.Itoa(score))); err != nil {
		return &failure{initwire.BadOther, "set oom_score_adj to " + strconv.Itoa(score), err}
	}
	return nil
}

// joinUser finds the start request's user and joins its groups.
func (b *preparation) joinUser(o *initwire.StartRequest) (identity, error) {
	who, err := b.accounts.find(o.User, o.Groups)
	if err != nil {
		return who, &failure{initwire.BadUser, "user " + strconv.Quote(o.User), err}
	}
	return who, who.joinGroups()
}

// prepareEarly does everything that does not depend on the start request.
func prepareEarly(openNull func() (int, error)) preparation {
	var b preparation
	b.err = b.open(openNull)
	for s := uintptr(1); s <= lastSignal; s++ {
		var action [4]uint64
		err := onThread(unix.SYS_RT_SIGACTION, s, 0, uintptr(unsafe.Pointer(&action)), 8)
		if err == nil && action[0] == ignore {
			b.ignored = append(b.ignored, s)
		}
	}
	return b
}
