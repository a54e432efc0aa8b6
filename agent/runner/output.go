package runner

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"ecs/agent/runtime"
	"ecs/agent/spool"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// secureTimeout is how long the end of an attempt waits for its output to be written to disk.
const secureTimeout = time.Second

// output is where the program's output goes in the spool. It belongs to the runner's goroutine.
type output struct {
	spool    *spool.Spool
	id       task.AttemptID
	limit    int64          // how much of each stream the spool keeps; only an object store keeps more
	entry    *spool.Entry   // set by create or reopen
	securing sync.WaitGroup // calls of entry.Secure
}

func (o *output) create() { o.entry = o.spool.Create(o.id, o.limit) }

// reopen reopens the output, and returns how much of each stream has been received.
func (o *output) reopen(name string, log *slog.Logger) (stdout, stderr int64) {
	var err error
	o.entry, stdout, stderr, err = o.spool.Reopen(o.id, name, o.limit)
	if err != nil {
		log.Error("the output from before the restart is lost", "err", err)
		o.create()
		return 0, 0
	}
	return stdout, stderr
}

// awaitReader makes the program wait for the reader that its task has announced. The waiting ends
// when the attempt is abandoned, or when end is called.
func (o *output) awaitReader(attempt context.Context, announced bool) (end func()) {
	if announced {
		o.entry.AwaitReader()
	}
	unwatch := context.AfterFunc(attempt, func() { o.entry.Flow() })
	return func() { unwatch(); o.entry.Flow() }
}

func (o *output) sink() runtime.Sink {
	return runtime.Sink{Stdout: o.entry.Stdout(), Stderr: o.entry.Stderr()}
}

// secure writes the output to disk. Until then the container has the only lasting copy of it.
func (o *output) secure() {
	done := make(chan struct{})
	o.securing.Go(func() { defer close(done); o.entry.Secure() })
	_ = wait.Either(context.Background(), secureTimeout, done, nil)
}
