package cgroup

import (
	"os"
	"strconv"
)

// ExpectMove shortens the wait of another process that is about to move something into a cgroup of v1.
//
// The first such move after a pause waits for a grace period of RCU, 10 to 20 ms, and those that follow at once
// do not (cgroup_threadgroup_rwsem in the kernel). ExpectMove begins that wait earlier, by moving this process to
// where it is. With cgroup v2 it does nothing, because a current crun starts its child in the cgroup there.
func ExpectMove() {
	if first() == Root {
		return
	}
	if own, err := Of(os.Getpid()); err == nil {
		_ = write(own, procsFile, strconv.Itoa(os.Getpid())) // a failure costs only time
	}
}
