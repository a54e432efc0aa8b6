// Package tasklog reports the end of each task in the log, the audit log and traces. Only the node
// that led in the term of the task's last log entry reports it. If that node stops too early, the
// task is not reported.
package tasklog

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"ecs/control/observe/tracing"
	"ecs/internal/task"
	"ecs/internal/telemetry"
)

// maxQueued is how many finished tasks may wait to be logged.
const maxQueued = 8192

// Logger logs finished tasks. They pass through a queue, because the goroutine that applies
// Raft's log must not wait for a disk or the network.
type Logger struct {
	log    *slog.Logger
	audit  *telemetry.Audit
	traces *tracing.Tracer
	queue  chan finishedTask
	led    atomic.Uint64 // the last term that this node is known to have led
	missed atomic.Uint64 // tasks dropped because the queue was full
}

// finishedTask is a finished task, and when this node applied its end.
type finishedTask struct {
	task *task.Task
	at   time.Time
}

// New returns a Logger. audit and traces may be nil.
func New(log *slog.Logger, audit *telemetry.Audit, traces *tracing.Tracer) *Logger {
	return &Logger{log: log, audit: audit, traces: traces, queue: make(chan finishedTask, maxQueued)}
}

// Leads records that this node leads in a term. It may no longer lead when the term's
// first finished task arrives.
func (l *Logger) Leads(term uint64) {
	for last := l.led.Load(); last < term; last = l.led.Load() {
		if l.led.CompareAndSwap(last, term) {
			return
		}
	}
}

// Finished queues the tasks that a log entry of the given term has ended, if this node led then.
func (l *Logger) Finished(term uint64, tasks []*task.Task) {
	if l.led.Load() != term {
		return
	}
	at := time.Now()
	for _, t := range tasks {
		select {
		case l.queue <- finishedTask{t, at}:
		default:
			l.missed.Add(1)
		}
	}
}

// Run logs finished tasks until ctx ends, and then those that are still queued.
func (l *Logger) Run(ctx context.Context) error {
	for {
		select {
		case e := <-l.queue:
			l.logFinished(ctx, e)
		case <-ctx.Done():
			for len(l.queue) > 0 {
				l.logFinished(ctx, <-l.queue)
			}
			return ctx.Err()
		}
	}
}

func (l *Logger) logFinished(ctx context.Context, e finishedTask) {
	t := e.task
	if n := l.missed.Swap(0); n > 0 {
		l.log.Warn("finished tasks not logged: too many at once", "tasks", n)
		l.audit.Note(ctx, "ends of tasks left out", slog.Uint64("tasks", n))
	}
	l.traces.Task(t, e.at)
	attrs := finishedAttrs(t)
	l.log.LogAttrs(ctx, slog.LevelInfo, "task ended", attrs...)
	l.audit.Note(ctx, "task ended", append(attrs, slog.String("image", t.Spec.Image), slog.String("image_digest", t.Result.ImageDigest))...)
}

// finishedAttrs returns the attributes of a finished task for the log.
func finishedAttrs(t *task.Task) []slog.Attr {
	attrs := []slog.Attr{
		slog.String("task", string(t.ID)), slog.Int("attempt", t.Result.Attempt), slog.String("cid", t.CID), slog.String("owner", t.Owner),
		slog.String("outcome", string(t.Result.Outcome)), slog.Duration("total", t.Timings.LeaderTotal), slog.Duration("ran", t.Timings.Run),
	}
	if t.Result.HasExit {
		attrs = append(attrs, slog.Int("code", t.Result.ExitCode))
	}
	if t.Result.Node != "" {
		attrs = append(attrs, slog.String("agent", string(t.Result.Node)))
	}
	if t.Result.Reason != "" {
		attrs = append(attrs, slog.String("reason", t.Result.Reason))
	}
	if id := telemetry.TraceID(t.Trace); id != "" {
		attrs = append(attrs, slog.String("trace", id))
	}
	return attrs
}
