package container

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"ecs/internal/cgroup"
	"ecs/internal/wait"
)

// helperNice gives a thread the weight of about 87 ordinary ones. It counts only inside the container's cgroup,
// so other tasks lose nothing.
const helperNice = -20

// favourHelper raises the priority of the process at the other end of a connection, which cannot do that itself.
// Otherwise a few hundred busy processes would leave it no time to answer. Commands do not inherit the priority.
func favourHelper(conn *net.UnixConn) error {
	pid, err := PeerPID(conn)
	if err != nil {
		return err
	}
	threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	for _, thread := range threads {
		if id, _ := strconv.Atoi(thread.Name()); id > 0 {
			err = errors.Join(err, unix.Setpriority(unix.PRIO_PROCESS, id, helperNice))
		}
	}
	return err
}

// A call without an answer after stalledAfter gets its container's CPU quota renewed that many times, with
// renewalPause between.
const (
	stalledAfter = time.Second
	renewals     = 100
	renewalPause = 15 * time.Millisecond
)

// unthrottle helps a call along until ctx ends. Priority is not enough among hundreds of busy processes, because
// the CPU limit can stop the container before the helper's turn in every period. The container only gains time
// that its weight entitles it to, and only the one on the node that has the turn.
func unthrottle(ctx context.Context, dir string, turn chan struct{}) {
	for wait.Sleep(ctx, stalledAfter) == nil {
		select {
		case turn <- struct{}{}:
		case <-ctx.Done():
			return
		}
		for n := 0; n < renewals && wait.Sleep(ctx, renewalPause) == nil; n++ {
			cgroup.RenewCPUQuota(dir)
		}
		<-turn
	}
}
