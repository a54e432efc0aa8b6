package runner

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"ecs/agent/journal"
	"ecs/agent/runtime"
	"ecs/agent/upload"
	"ecs/internal/wait"
)

// After a restart, the agent adopts (takes over) the attempts that are still running. Adopting a thousand together
// would delay the agent's first heartbeat to the leader, and short leases would expire before they were renewed. So an
// attempt is adopted immediately only if less than ampleLease of its lease is left, or if it is among the first
// promptAdoptions of the other attempts. The rest are adopted one per adoptionPause.
const (
	ampleLease      = time.Minute
	promptAdoptions = 16
	adoptionPause   = 4 * time.Millisecond
)

// adoptions limits how fast a restarted agent takes over (adopts) its running attempts, so that this work does not
// delay its first heartbeat to the leader. It pauses between attempts. A busy agent adopts more slowly, because its
// goroutines wake up late from those pauses.
type adoptions struct {
	count atomic.Int64
	turn  chan struct{} // turn is a semaphore that lets only one attempt at a time sleep in the method await.
}

func (a *adoptions) await(ctx context.Context, leaseLeft time.Duration) {
	if leaseLeft < ampleLease || a.count.Add(1) <= promptAdoptions {
		return
	}
	a.turn <- struct{}{}
	_ = wait.Sleep(ctx, adoptionPause) // The sleep fails only if ctx has ended, which the caller checks itself.
	<-a.turn
}

// Adopt returns a runner that takes over an attempt which was started before the agent restarted. The argument "left"
// is the record of the attempt that the earlier agent process saved on disk. ctx should outlive the attempt, because
// the runner gives up when ctx ends.
func (f *Factory) Adopt(ctx context.Context, left journal.Record) *Runner {
	r := f.New(ctx, Assignment{ID: left.AttemptID, Spec: left.Spec, CID: left.CID, Owner: left.Owner,
		Store: upload.Place{URL: left.StoreURL, Folder: left.StoreFolder}})
	r.left, r.arrival = &left, nil // The container already has its input files, so the runner need not wait for them.
	r.hosts.give(&left.Spec)
	r.image.Store(&runtime.Image{ID: f.cfg.Damage.IDOf(left.Digest), Digest: left.Digest})
	r.record.base.Begun, r.record.base.Digest = left.Begun, left.Digest
	r.times.Timings, r.times.startedAt = left.Timings, left.Begun
	if left.Stop != nil {
		r.life.askToEnd(&Stopped{Outcome: left.Stop.Outcome, Reason: left.Stop.Reason}, time.Until(left.Stop.KillAt))
	}
	return r
}

// adopt takes over the attempt's container and output from an earlier agent process. It retries until it succeeds or
// learns that the container is gone. It keeps retrying even if the attempt is stopped or abandoned meanwhile. The
// program may still be running, and the runner can end it only through the container.
func (r *Runner) adopt(stdout, stderr int64) error {
	r.container.state = unadopted
	_, age := r.cfg.Lease.State()
	r.adoptions.await(r.life.agent, r.assigned.Spec.Lease-age)
	pauses := retryPauses()
	for {
		handle, err := r.adoptOnce(stdout, stderr)
		switch {
		case err == nil:
			r.container.take(handle)
			r.programRuns()
			r.log.Info("attempt adopted", "stdout", stdout, "stderr", stderr)
			return nil
		case errors.Is(err, runtime.ErrGone):
			r.container.state, r.container.leftover = absent, true
			return fmt.Errorf("adopt the attempt after a restart of the agent: %w", err)
		case r.life.agent.Err() != nil:
			return context.Cause(r.life.agent)
		}
		r.log.Warn("could not adopt an attempt, retrying", "err", err)
		_ = pauses.Wait(r.life.agent)
	}
}

func (r *Runner) adoptOnce(stdout, stderr int64) (runtime.Container, error) {
	ctx, cancel := context.WithTimeout(r.life.agent, startTimeout)
	defer cancel()
	return r.cfg.Runtime.Adopt(ctx, runtime.Adoption{AttemptID: r.assigned.ID, Owner: r.assigned.Owner, Spec: r.assigned.Spec, Deadline: r.life.deadline,
		Output: r.output.sink(), Stdout: stdout, Stderr: stderr})
}
