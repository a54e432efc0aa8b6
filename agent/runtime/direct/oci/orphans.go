package oci

import (
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// unclaimedAfter is how long a child may have been a zombie before this package assumes that nobody waits for it.
const unclaimedAfter = 30 * time.Second

// spared is the child that CollectOrphans has left to its owner, and since when.
var spared struct {
	sync.Mutex
	pid   int
	since time.Time
}

// CollectOrphans collects the ended helpers of OCI runtimes, which would stay as zombies of this process. crun
// does its work in a daemon that often ends after crun itself. Call it now and then after Prepare.
func CollectOrphans() { collectOrphans(time.Now()) }

func collectOrphans(now time.Time) {
	spared.Lock()
	defer spared.Unlock()
	own, _ := unix.Getsid(0)
	for pid := firstZombie(); pid != 0; pid = firstZombie() {
		// OCI runtimes and inits lead sessions, and other programs are in ours. Somebody waits for all of
		// those, except for the init of a start that was cut off.
		if session, err := unix.Getsid(pid); err != nil || session == pid || session == own {
			if spared.pid != pid {
				spared.pid, spared.since = pid, now
			}
			if now.Sub(spared.since) < unclaimedAfter {
				return
			}
		}
		_, _ = unix.Wait4(pid, nil, unix.WNOHANG, nil) // it fails only if the process is gone
	}
	spared.pid = 0
}

// firstZombie returns the id of a child that has ended, without collecting it, or 0.
func firstZombie() int {
	var info struct { // siginfo_t, whose process id unix.Siginfo hides
		_   [3]int32
		_   [0]uintptr
		pid int32
		_   unix.Siginfo
	}
	_ = unix.Waitid(unix.P_ALL, 0, (*unix.Siginfo)(unsafe.Pointer(&info)), unix.WEXITED|unix.WNOWAIT|unix.WNOHANG, nil) // fails without children
	return int(info.pid)
}
