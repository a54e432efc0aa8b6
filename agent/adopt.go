package agent

import (
	"cmp"
	"fmt"
	"os"
	"slices"

	"ecs/agent/journal"
)

// bootIDPath identifies the current boot of the machine.
const bootIDPath = "/proc/sys/kernel/random/boot_id"

// recover reads the journal of an earlier process, once.
func (a *Agent) recover() error {
	if a.journalLoaded {
		return nil
	}
	boot := a.cfg.BootID
	if boot == "" && a.cfg.JournalDir != "" {
		text, err := os.ReadFile(bootIDPath)
		if err != nil {
			return fmt.Errorf("read the machine's boot id: %w", err)
		}
		boot = string(text)
	}
	left, err := a.journal.Load()
	if err != nil {
		return err
	}
	a.journalLoaded = true
	a.lease.Resume(boot, left.Lease)
	if !left.Lease.Of(boot) {
		a.cfg.Log.Debug("attempts of an earlier boot are gone", "attempts", len(left.Records))
		a.unadopted = left.Records
		return nil
	}
	// A task with a short lease must not wait behind a thousand sandboxes.
	slices.SortStableFunc(left.Records, func(a, b journal.Record) int { return cmp.Compare(a.Spec.Lease, b.Spec.Lease) })
	for _, record := range left.Records {
		taken, err := a.supervisor.adopt(record, a.cfg.OutputAddr)
		if err != nil {
			return err
		}
		if !taken {
			a.unadopted = append(a.unadopted, record)
		}
	}
	epoch, age := a.lease.State()
	a.cfg.Log.Info("read the journal of an earlier run", "attempts", len(left.Records),
		"unwanted", len(a.unadopted), "epoch", epoch, "contact", age)
	return nil
}

// discard deletes the data of attempts that were not adopted, once their containers are
// removed. There are no such attempts if the registration can be resumed.
func (a *Agent) discard() error {
	a.lease.Save()
	for _, record := range a.unadopted {
		a.journal.Remove(record.AttemptID)
	}
	a.unadopted = nil
	if err := a.cfg.Spool.Sweep(); err != nil {
		return fmt.Errorf("remove the output of an earlier run: %w", err)
	}
	return nil
}

// adopt takes over an attempt of an earlier process. It returns false if its lease is
// over.
func (s *supervisor) adopt(left journal.Record, outputAddr string) (taken bool, err error) {
	err = s.do(func() {
		r := s.factory.Adopt(s.base, left)
		m := &attempt{Runner: r, id: left.AttemptID, spec: &left.Spec}
		if left.Result != nil {
			s.restore(m, left, outputAddr)
			taken = true
			return
		}
		if taken = s.lease.Adopt(left.AttemptID, left.Spec.Lease, r.Abandon); !taken {
			r.Abandon(nil)
			r.Log().Warn("the lease of an attempt of an earlier run has lapsed")
			return
		}
		s.spool.Keep(left.Output) // the runner may reopen it only after discard
		s.launch(m)
	})
	return taken, err
}

// restore reports the result that an earlier process has stored. Its output is now served at
// outputAddr.
func (s *supervisor) restore(m *attempt, left journal.Record, outputAddr string) {
	m.Abandon(nil) // its program has ended
	m.ended, m.hasResult, m.done = true, true, true
	result := *left.Result
	if result.OutputAddr != "" {
		result.OutputAddr, m.keepOutput = outputAddr, true
	}
	s.attempts[m.id] = m
	s.reporter.Finished(m.id, left.StartedAt, &result, left.Timings, left.EndedAt)
	m.Log().Info("reporting a result of an earlier run", "outcome", result.Outcome)
}
