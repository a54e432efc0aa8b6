package cgroup

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"ecs/internal/wait"
)

// Freeze pauses all processes of a cgroup, and returns when none of them runs or ctx ends. They get no signal.
// Thaw or Kill must follow, also after an error. The error is ErrUnknown if the cgroup has no freezer.
func Freeze(ctx context.Context, dir string) error {
	at, name, value := dir, "cgroup.freeze", "1"
	if !unified(dir) {
		at, name, value = sibling(dir, "freezer"), "freezer.state", "FROZEN"
	}
	if at == "" {
		return fmt.Errorf("find the freezer: %w", ErrUnknown)
	}
	rounds := wait.Backoff{First: 50 * time.Millisecond, Longest: 2 * time.Second}
	thawAt := time.Now().Add(rounds.Next())
	for pauses := (wait.Backoff{First: freezePoll, Longest: longestPause}); ; {
		// Under v1 a request can miss a process, so it is repeated.
		if err := write(at, name, value); err != nil || Frozen(dir) {
			return err
		}
		// Under v1, an exec waits for the other threads of its process to end, and cannot be frozen
		// meanwhile. If one of those is frozen already, only a thaw lets it finish.
		if !unified(dir) && time.Now().After(thawAt) {
			if err := write(at, name, "THAWED"); err != nil {
				return err
			}
			thawAt = time.Now().Add(longestPause + rounds.Next())
		}
		if err := pauses.Wait(ctx); err != nil {
			return err
		}
	}
}

// Thaw lets the processes of a cgroup run again. The cgroup need not be frozen, and may have been removed.
func Thaw(dir string) error {
	if unified(dir) {
		if err := write(dir, "cgroup.freeze", "0"); !isGone(err) {
			return err
		}
	} else if freezer := sibling(dir, "freezer"); freezer != "" {
		return thaw(freezer)
	}
	return nil
}

// Frozen reports whether all processes of a cgroup are paused.
func Frozen(dir string) bool {
	file, line := filepath.Join(dir, "cgroup.events"), "frozen 1"
	if freezer := sibling(dir, "freezer"); freezer != "" && !unified(dir) {
		file, line = filepath.Join(freezer, "freezer.state"), "FROZEN"
	}
	text, _ := os.ReadFile(file) // a removed cgroup is not frozen
	return slices.Contains(strings.Split(string(text), "\n"), line)
}
