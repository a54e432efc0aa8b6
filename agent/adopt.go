package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"ecs/agent/journal"
	"ecs/agent/runtime"
	"ecs/internal/task"
)

// bootIDPath identifies the current boot of the machine.
const bootIDPath = "/proc/sys/kernel/random/boot_id"

// adopt takes over the attempt's container and output from an earlier process. It retries
// until it has them or knows that they are gone, even if the attempt is stopped or
// abandoned meanwhile: otherwise a program that may still run could not be ended.
func (r *runner) adopt(stdout, stderr int64) error {
	r.unadopted = true
	for pause := firstPause; ; pause = min(2*pause, longestPause) {
		container, err := r.adoptOnce(stdout, stderr)
		switch {
		case err == nil:
			r.container, r.unadopted = container, false
			r.programRuns()
			r.log.Info("attempt adopted", "stdout", stdout, "stderr", stderr)
			return nil
		case errors.Is(err, runtime.ErrGone):
			r.unadopted, r.maybeLeft = false, true
			return fmt.Errorf("adopt the attempt after a restart of the agent: %w", err)
		case r.base.Err() != nil:
			return context.Cause(r.base)
		}
		r.log.Warn("could not adopt an attempt, retrying", "err", err)
		sleep(r.base, pause)
	}
}

func (r *runner) adoptOnce(stdout, stderr int64) (runtime.Container, error) {
	ctx, cancel := context.WithTimeout(r.base, startTimeout)
	defer cancel()
	return r.engine.Adopt(ctx, runtime.Adoption{AttemptID: r.attemptID, Spec: r.spec, Deadline: r.deadline,
		Output: r.sink(), Stdout: stdout, Stderr: stderr})
}

// reopen reopens the output, and returns how much of each stream has been received.
func (r *runner) reopen() (stdout, stderr int64) {
	var err error
	r.entry, stdout, stderr, err = r.spool.Reopen(r.attemptID, r.left.Output, r.spec.MaxOutput)
	if err != nil {
		r.log.Error("the output from before the restart is lost", "err", err)
		r.entry = r.spool.Create(r.attemptID, r.spec.MaxOutput)
		return 0, 0
	}
	return stdout, stderr
}

// awaitReader makes the program wait for the reader that its task has announced. The function
// that it returns ends all waiting, as the end of the attempt does.
func (r *runner) awaitReader() (end func()) {
	if r.spec.AwaitReader {
		r.entry.AwaitReader()
	}
	unwatch := context.AfterFunc(r.life, func() { r.entry.Flow() })
	return func() { unwatch(); r.entry.Flow() }
}

func (r *runner) sink() runtime.Sink {
	return runtime.Sink{Stdout: r.entry.Stdout(), Stderr: r.entry.Stderr()}
}

func (r *runner) deadline() time.Duration { return r.lease.end(r.attemptID) }

// record returns the attempt's journal record.
func (r *runner) record() journal.Record {
	return journal.Record{AttemptID: r.attemptID, Spec: r.spec, CID: r.cid, Owner: r.owner, Begun: r.begun,
		Digest: r.digest, Output: r.entry.Name(), Timings: r.timings}
}

// writeJournal stores the attempt's state in the journal: that it may start, how it is
// being ended, or its result.
func (r *runner) writeJournal(change func(*journal.Record)) error {
	record := r.record()
	if change != nil {
		change(&record)
	}
	return r.journal.Put(record)
}

// writeStop stores why the program is ended, before it is: a later process could not tell
// from the exit alone.
func (r *runner) writeStop(why error) {
	stop := new(stopped)
	switch {
	case errors.As(why, &stop):
	case errors.Is(why, errRunTime):
		stop = &stopped{outcome: task.TimedOut, reason: errRunTime.Error()}
	default:
		return // an abandoned attempt needs no reason
	}
	if r.begun.IsZero() {
		return
	}
	record := &journal.Stop{Outcome: stop.outcome, Reason: stop.reason}
	if killAt := r.killAt.Load(); killAt != nil {
		record.KillAt = *killAt
	}
	err := r.writeJournal(func(j *journal.Record) { j.Stop = record })
	if err != nil {
		r.log.Warn("could not store in the journal why the program is ended", "err", err)
	}
}

// writeResult stores the result, so that a later process can report it if this one does
// not.
func (r *runner) writeResult(result *task.Result) {
	if r.begun.IsZero() {
		return
	}
	err := r.writeJournal(func(j *journal.Record) { j.Result, j.StartedAt, j.EndedAt = result, r.startedAt, r.endedAt })
	if err != nil {
		r.log.Warn("could not store the result in the journal", "err", err)
	}
}

// forget deletes the data of an abandoned attempt that has ended.
func (r *runner) forget() {
	r.spool.Release(r.attemptID)
	if r.begun.IsZero() {
		return
	}
	r.lease.save()
	r.journal.Remove(r.attemptID)
}

// newAdopted makes the runner of an attempt that an earlier process started.
func newAdopted(k *services, base context.Context, left journal.Record) *runner {
	r := newRunner(k, base, order{attemptID: left.AttemptID, spec: left.Spec, cid: left.CID, owner: left.Owner})
	r.arrival = nil // it has its files
	r.left, r.begun, r.digest, r.timings = &left, left.Begun, left.Digest, left.Timings
	r.startedAt = left.Begun
	if left.Stop != nil {
		r.askToEnd(&stopped{outcome: left.Stop.Outcome, reason: left.Stop.Reason}, time.Until(left.Stop.KillAt))
	}
	return r
}

// recover reads the journal of an earlier process, once.
func (a *Agent) recover() error {
	if a.recovered {
		return nil
	}
	if a.lease.boot = a.cfg.BootID; a.lease.boot == "" && a.cfg.JournalDir != "" {
		boot, err := os.ReadFile(bootIDPath)
		if err != nil {
			return fmt.Errorf("read the machine's boot id: %w", err)
		}
		a.lease.boot = string(boot)
	}
	left, err := a.journal.Load()
	if err != nil {
		return err
	}
	a.recovered = true
	if left.Refused > 0 {
		// Unreadable records may be of running attempts, so a new registration is needed.
		left.Lease.Epoch = 0
	}
	a.lease.resume(left.Lease)
	if !left.Lease.Of(a.lease.boot) {
		a.cfg.Log.Debug("attempts of an earlier boot are gone", "attempts", len(left.Records))
		a.unwanted = left.Records
		return nil
	}
	for _, record := range left.Records {
		taken, err := a.supervisor.adopt(record)
		if err != nil {
			return err
		}
		if !taken {
			a.unwanted = append(a.unwanted, record)
		}
	}
	epoch, age := a.lease.state()
	a.cfg.Log.Info("read the journal of an earlier run", "attempts", len(left.Records), "unwanted", len(a.unwanted), "epoch", epoch, "contact", age)
	return nil
}

// discard deletes the data of attempts that were not adopted, once their containers are
// removed.
func (a *Agent) discard() error {
	a.lease.save()
	for _, record := range a.unwanted {
		a.journal.Remove(record.AttemptID)
	}
	a.unwanted = nil
	if err := a.cfg.Spool.Sweep(); err != nil {
		return fmt.Errorf("remove the output of an earlier run: %w", err)
	}
	return nil
}

// adopt takes over an attempt of an earlier process. It returns false if its lease is
// over.
func (s *supervisor) adopt(left journal.Record) (taken bool, err error) {
	err = s.do(func() {
		r := newAdopted(s.services, s.base, left)
		m := &attempt{runner: r}
		if left.Result != nil {
			s.restore(m, left)
			taken = true
			return
		}
		if taken = s.lease.adopt(left.AttemptID, left.Spec.Lease, r.abandon); !taken {
			r.abandon(nil)
			r.log.Warn("the lease of an attempt of an earlier run has lapsed")
			return
		}
		s.spool.Keep(left.Output) // the runner may reopen it only after discard
		s.launch(m)
	})
	return taken, err
}

// restore reports the result that an earlier process has stored.
func (s *supervisor) restore(m *attempt, left journal.Record) {
	m.abandon(nil) // its program has ended
	m.ended, m.reported, m.done = true, true, true
	result := *left.Result
	if result.OutputAddr != "" {
		result.OutputAddr, m.spooled = s.outputAddr, true
	}
	s.attempts[m.attemptID] = m
	s.reporter.finished(m.attemptID, left.StartedAt, &result, left.Timings, left.EndedAt)
	m.log.Info("reporting a result of an earlier run", "outcome", result.Outcome)
}
