package control

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/telemetry"
)

// maxFinishedQueue is how many finished tasks may wait to be logged.
const maxFinishedQueue = 8192

// ends is a queue of finished tasks, which are logged. It decouples the goroutine that
// applies the log, which must not wait for disk or network.
//
// Each task is logged only by the node that led in the term of its log entry. If that
// node stops too early, the task is not logged.
type ends struct {
	queue  chan finishedTask
	led    atomic.Uint64 // the last term that this node is known to have led
	missed atomic.Uint64 // tasks dropped because the queue was full
}

// finishedTask is a finished task, and when this node applied its end.
type finishedTask struct {
	task *task.Task
	at   time.Time
}

func (e *ends) init() { e.queue = make(chan finishedTask, maxFinishedQueue) }

// leads records that this node leads in a term. It may no longer lead when the term's
// first finished task arrives.
func (e *ends) leads(term uint64) {
	for last := e.led.Load(); last < term; last = e.led.Load() {
		if e.led.CompareAndSwap(last, term) {
			return
		}
	}
}

// noteApplied is replica.Config.Applied.
func (s *Server) noteApplied(term uint64, sn *state.Snapshot) {
	if ended := sn.Over(); len(ended) > 0 {
		s.noteEnds(term, ended)
	}
	if left := sn.Departed(); len(left) > 0 && s.CaughtUp() { // earlier entries are applied much faster than they were made
		s.intake.departed(left, time.Now())
	}
}

// noteEnds queues the tasks that this node must log.
func (s *Server) noteEnds(term uint64, tasks []*task.Task) {
	if now, leading, _ := s.replica.Leadership(); leading {
		s.ends.leads(now)
	}
	if s.ends.led.Load() != term {
		return
	}
	at := time.Now()
	for _, t := range tasks {
		select {
		case s.ends.queue <- finishedTask{t, at}:
		default:
			s.ends.missed.Add(1)
		}
	}
}

// tellEnds logs finished tasks until ctx ends, and then the remaining ones.
func (s *Server) tellEnds(ctx context.Context) error {
	for {
		select {
		case e := <-s.ends.queue:
			s.logFinished(ctx, e)
			continue
		case <-ctx.Done():
		}
		for {
			select {
			case e := <-s.ends.queue:
				s.logFinished(ctx, e)
			default:
				return ctx.Err()
			}
		}
	}
}

func (s *Server) logFinished(ctx context.Context, e finishedTask) {
	t := e.task
	if n := s.ends.missed.Swap(0); n > 0 {
		s.cfg.Log.Warn("finished tasks not logged: too many at once", "tasks", n)
		s.cfg.Audit.Note(ctx, "ends of tasks left out", slog.Uint64("tasks", n))
	}
	s.cfg.Traces.Task(t, e.at)
	attrs := finishedAttrs(t)
	s.cfg.Log.LogAttrs(ctx, slog.LevelInfo, "task ended", attrs...)
	s.cfg.Audit.Note(ctx, "task ended", append(attrs, slog.String("image", t.Spec.Image), slog.String("image_digest", t.Result.ImageDigest))...)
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
