// Package disktest provides a running disk.Manager for tests of code that reserves disk space.
package disktest

import (
	"log/slog"
	"sync"
	"testing"

	"ecs/agent/disk"
	"ecs/internal/task"
)

// Idle returns a disk.Node that has no tasks. cache may be nil.
func Idle(cache disk.Cache) disk.Node {
	return disk.Node{
		EngineDirs:   func() (containers, other string) { return "", "" },
		Attempts:     func() (map[task.AttemptID]*disk.Attempt, error) { return nil, nil },
		Cache:        cache,
		SetUnhealthy: func(string) {},
	}
}

// Start runs a disk.Manager for a node without tasks until the end of the test. The node's fake disk has 128 GiB. The
// manager calls free to learn how many bytes are free.
func Start(t *testing.T, free func() int64) *disk.Manager {
	measure := func(string) (disk.Sample, bool) {
		return disk.Sample{Size: disk.Amount{Bytes: 128 << 30}, Free: disk.Amount{Bytes: free()}}, true
	}
	manager := disk.New(disk.Config{Measure: measure, Log: slog.New(slog.DiscardHandler)})
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() { manager.Run(t.Context(), Idle(nil)) })
	return manager
}
