package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"ecs/test/harness/disk"
)

// diskSize has room for a control node's log, the copies of damaged ones, and the free space that it needs to start.
const diskSize = 4 << 30

// refillEvery is how often a full disk loses the space that its node has freed.
const refillEvery = 250 * time.Millisecond

// disk returns the file system that holds the node's data directory.
func (n *node) disk() disk.Disk { return disk.Disk(filepath.Join(n.dir, "data")) }

// diskFaults returns the faults of the disk of a node, which whose names.
func diskFaults(whose string) []fault {
	return []fault{
		{kind: "the disk of " + whose + " is full", low: 3 * second, high: 9 * second, make: survived(fillDisk)},
		{kind: "writes of " + whose + " fail", low: 2 * second, high: 7 * second, make: survived(refuseWrites)},
		{kind: "writes of " + whose + " hang", low: 2 * second, high: 12 * second, make: survived(hangWrites)},
	}
}

func fillDisk(ctx context.Context, b *blow, n *node) (func() (string, error), error) {
	b.note.LosesOutput = !n.control
	if err := n.disk().Fill(); err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(ctx)
	var refill sync.WaitGroup
	var failed error
	refill.Go(func() {
		for failed == nil && ctx.Err() == nil {
			pauseFor(ctx, refillEvery)
			failed = n.disk().Fill()
		}
	})
	return func() (string, error) {
		stop()
		refill.Wait()
		return "no block was left", errors.Join(failed, n.disk().Free())
	}, nil
}

// startOnFullDisk kills a control node and starts it on a full disk. One that keeps running may
// not notice a full disk for a long time, because its log is preallocated.
func startOnFullDisk(ctx context.Context, b *blow, n *node) (func() (string, error), error) {
	if _, err := n.end(ctx, syscall.SIGKILL); err != nil {
		return nil, err
	}
	return survived(fillDisk)(ctx, b, n) // it starts the node after restartAfter
}

func refuseWrites(_ context.Context, b *blow, n *node) (func() (string, error), error) {
	b.note.LosesOutput = !n.control
	if err := n.disk().Refuse(); err != nil {
		return nil, errors.Join(err, n.disk().Accept())
	}
	return func() (string, error) { return "writes failed with EPERM", n.disk().Accept() }, nil
}

// hangWrites returns once a write of the node hangs. Every node writes about once a second.
func hangWrites(ctx context.Context, _ *blow, n *node) (func() (string, error), error) {
	if err := n.disk().Freeze(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 10*second)
	defer cancel()
	bit := ""
	if until(ctx, "a write hangs", func() bool { return waitsForDisk(n.pid()) }) == nil {
		bit = "a thread hung in state D"
	}
	return func() (string, error) { return bit, n.disk().Thaw() }, nil
}

// waitsForDisk reports whether a thread of the process is in uninterruptible sleep.
func waitsForDisk(pid int) bool {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid)) // the pattern is valid
	for _, stat := range threads {
		if stateIn(stat) == "D" {
			return true
		}
	}
	return false
}

// stateIn returns the letter for the state of a process or thread from its file stat, or "".
func stateIn(stat string) string {
	text, _ := os.ReadFile(stat) // it may have ended
	_, rest, _ := strings.Cut(string(text), ") ")
	return rest[:min(1, len(rest))]
}

// thaw lets all writes to the disks of runs continue, because a process can't be killed while it
// waits for a frozen disk.
func (r remains) thaw() error {
	points, err := r.mountPoints()
	for _, at := range points {
		if failed := disk.Disk(at).Thaw(); !errors.Is(failed, disk.ErrForeign) {
			err = errors.Join(err, failed)
		}
	}
	return err
}
