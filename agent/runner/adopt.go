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

// After a restart, the agent adopts (takes over) the attempts that are still running. Adopting a thousand at once would
// delay its first heartbeat to the leader, and short leases would expire before they were renewed. These constants
// therefore spread the adoptions over time.
const (
	// An attempt with less than ampleLease of its lease left is always adopted at once.
	ampleLease = time.Minute
	// immediateAdoptions is how many attempts with an ample lease are also adopted at once.
	immediateAdoptions = 16
	// The remaining attempts are adopted one at a time, each after a pause of adoptionPause.
	adoptionPause = 4 * time.Millisecond
)

// adoptionLimiter limits how fast a restarted agent adopts its running attempts, which means taking them over from its
// previous process. Adopting them all at once would delay the agent's first heartbeat to the leader.
//
// The limiter sleeps between adoptions. On a busy agent the sleeps last longer than requested, so the rate adapts to
// the load.
type adoptionLimiter struct {
	count atomic.Int64
	turn  chan struct{} // turn is a semaphore. It makes the attempts pause one after another, not all at once.
}

func (a *adoptionLimiter) await(ctx context.Context, leaseLeft time.Duration) {
	if leaseLeft < ampleLease || a.count.Add(1) <= immediateAdoptions {
		return
	}
	a.turn <- struct{}{}
	_ = wait.Sleep(ctx, adoptionPause) // The sleep fails only if ctx has ended, which the caller checks itself.
	<-a.turn
}

// Adopt returns a runner that takes over an attempt from before the agent's restart. record is the attempt's entry in
// the journal on disk. ctx should outlive the attempt, because the runner gives up when ctx ends.
func (f *Factory) Adopt(ctx context.Context, record journal.Record) *Runner {
	r := f.New(ctx, Assignment{ID: record.AttemptID, Spec: record.Spec, CID: record.CID, Owner: record.Owner,
		Store: upload.Place{URL: record.StoreURL, Folder: record.StoreFolder}})
	// The container already has its input files, so the runner need not wait for them.
	r.adopted, r.arrival = &record, nil
	r.life.setMayStart(true)
	r.hosts.give(&record.Spec)
	r.image.Store(&runtime.Image{ID: f.cfg.Damage.IDOf(record.Digest), Digest: record.Digest})
	r.record.base.Begun, r.record.base.Digest = record.Begun, record.Digest
	r.record.base.GPUs = record.GPUs
	if record.Result == nil {
		f.cfg.GPUs.Hold(record.AttemptID, record.GPUs)
	}
	r.times.Timings, r.times.startedAt = record.Timings, record.Begun
	if record.Stop != nil {
		r.life.askToEnd(&Stopped{Outcome: record.Stop.Outcome, Reason: record.Stop.Reason, ForDisk: record.Stop.ForDisk},
			time.Until(record.Stop.KillAt))
	}
	return r
}

// adopt takes over the attempt's container and output from an earlier agent process. It retries until it succeeds or
// learns that the container is gone. It retries even if the attempt is stopped or abandoned meanwhile, because the
// runner needs the container to end a program that may still be running.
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
