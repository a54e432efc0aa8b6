package container

import (
	"context"
	"io"
	"time"

	"ecs/agent/runtime/container/initwire"
	"ecs/internal/sandbox"
	"ecs/internal/wait"
)

const (
	// listTimeout is how long a sandbox may take to list its processes. It is short, because a preempted machine has
	// little time for its moves.
	listTimeout = 3 * time.Second
	// finishWithin is how long a short command gets to finish, so that it does not count as cut off.
	finishWithin = 50 * time.Millisecond
)

// isBusy reports whether a sandbox may have processes of its user. A pause must have begun, so that no command can
// start afterwards, but the container must not be frozen yet. isBusy asks ecs-init, because the host cannot see the
// processes in gVisor.
func (h *helperLink) isBusy(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	client := sandbox.Client{Open: h.openDuringPause}
	hasWork := func() bool {
		all, err := client.Processes(ctx, func(int) error { return nil })
		return err != nil || sandbox.HasWork(all, initwire.HelperPath)
	}
	if hasWork() && wait.Sleep(ctx, finishWithin) != nil {
		return true
	}
	// The first list can also miss a command that is just starting, or a process whose parent exits meanwhile.
	return hasWork()
}

// openDuringPause is like open, but the stream's writes do not wait for the end of the current pause.
func (h *helperLink) openDuringPause(ctx context.Context) (io.ReadWriteCloser, error) {
	call, err := h.open(ctx)
	if err != nil {
		return nil, err
	}
	call.(*helperCall).awaitThaw = func() error { return nil }
	return call, nil
}
