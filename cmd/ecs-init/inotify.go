package main

import (
	"math/rand/v2"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime/container/initwire"
)

// Neither distributions nor systemd assign the user ids in this range.
const firstSpareUID, spareUIDs = 0x7000_0000, 1 << 27

// openInotify makes the inotify instance of a watch. The thread must be root's.
//
// The kernel counts an instance and its directories against the user who has made it, across all containers. Root usually has
// only 128 instances, and the machine's services need some of them. So a random user makes the instance, which gives it a quota
// of its own and no rights. Its memory counts against the container.
func openInotify() (int, error) {
	const same = ^uintptr(0)
	_ = onThread(unix.SYS_SETRESUID, same, uintptr(firstSpareUID+rand.IntN(spareUIDs)), same) // userns-remap has no such user, so root remains
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC)
	if err != nil {
		return 0, &failure{initwire.BadOther, "start a watch, for which the machine may need a higher fs.inotify.max_user_instances", err}
	}
	return fd, onThread(unix.SYS_SETRESUID, same, 0, same)
}
