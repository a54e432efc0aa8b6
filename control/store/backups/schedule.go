package backups

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"ecs/control/state"
	"ecs/internal/backupfile"
	"ecs/internal/wait"
)

const (
	// lookEvery is how often a node checks whether a backup is due, and the leader whether one is too old.
	lookEvery = 5 * time.Second
	// After a backup has failed, a node pauses for a time that grows from firstRetry to longestRetry.
	firstRetry, longestRetry = 30 * time.Second, 5 * time.Minute
	// usuallyWithin is how long a node waits for a backup that another one has begun, and leastWithin the least
	// of that time; see inProgress.
	usuallyWithin = 3 * time.Minute
	leastWithin   = 15 * time.Second
	// stepInAfter is how long the other nodes leave a backup that is due to the leader, at least.
	stepInAfter = 5 * time.Minute
	// A node replaces lostAtOnce lost backups without delay, and then one every replaceEvery. So a store that damages
	// every backup is not flooded with new ones. flawedAtOnce is the same for backups that can still be restored.
	lostAtOnce   = 20
	flawedAtOnce = 5
	replaceEvery = 5 * time.Minute
	// An extra backup for a pending change begins leastGap or more after the previous backup has begun. The other nodes
	// leave it to the leader for stepInForChange, and up to half as long again. That leaves time to write it in a minute.
	leastGap        = 15 * time.Second
	stepInForChange = 20 * time.Second
	// unpacedBytesPerSecond is a low estimate of how fast an extra backup is written.
	unpacedBytesPerSecond = 50 << 20
)

// Run makes the backups that are due, and the extra ones for pending changes, until ctx ends. Usually the leader makes
// them. The other nodes step in if it does not, because it may be unable to reach the store, or lack the key of the
// cluster's authority.
func (s *Service) Run(ctx context.Context) error {
	pauses := wait.Backoff{First: firstRetry, Longest: longestRetry}
	lost := rate.NewLimiter(rate.Every(replaceEvery), lostAtOnce)
	flawed := rate.NewLimiter(rate.Every(replaceEvery), flawedAtOnce)
	patience := stepInAfter + rand.N(stepInAfter) // so that the followers do not all step in at once
	// A follower measures from when it first saw the last backup, because its clock may differ from the leader's.
	var seen state.Backup
	stepIn := time.Now().Add(patience)
	for wait.Sleep(ctx, lookEvery) == nil {
		all, policy := s.cfg.State.Snapshot().Backups(), s.cfg.Policy()
		last, _ := lastComplete(all)
		if last.ID != seen.ID {
			stepIn = time.Now().Add(policy.Interval + patience)
			pauses.Reset()
		}
		if last.Missing && last != seen {
			stepIn = time.Now().Add(patience)
		}
		seen = last
		if s.obstacle() != nil {
			stepIn = time.Now().Add(patience)
			continue
		}
		isTurn := s.cfg.State.Leads() || s.cfg.Keys != nil && time.Now().After(stepIn)
		begins := false
		switch {
		case s.isExtraDue():
			begins = true
		case !isTurn || inProgress(all, time.Now()):
		case due(all, policy, time.Now()):
			begins = true
		case last.To < s.cfg.State.Snapshot().RecoveredAt():
			// A sweep deletes the backups from which a restore has taken revocations, and older log versions record
			// no pending change for that.
			begins = true
		case last.Missing:
			begins = lost.Allow()
		case s.canImproveOn(last):
			begins = flawed.Allow()
		}
		if !begins {
			continue
		}
		storeFailed := s.cfg.Monitor.Problem() != nil
		if _, err := s.Take(ctx); err != nil && ctx.Err() == nil {
			s.cfg.Log.Warn("the backup has failed, and is tried again", "err", err)
			s.awaitRetry(ctx, pauses.Next(), storeFailed)
		}
	}
	return ctx.Err()
}

// isExtraDue reports whether this node is to begin a backup for a pending change. A backup in progress holds it up only
// for as long as that should take without its pace, because its node may have died.
func (s *Service) isExtraDue() bool {
	waited, waits := s.pending.longestWait()
	isTurn := s.cfg.State.Leads() || waited > stepInForChange+rand.N(stepInForChange/2)
	if !waits || !isTurn || s.cfg.Keys == nil {
		return false
	}
	all := s.cfg.State.Snapshot().Backups()
	last, _ := lastComplete(all)
	writing := time.Duration(last.Bytes/unpacedBytesPerSecond) * time.Second
	return time.Since(last.At).Abs() >= leastGap && !begunWithin(all, time.Now(), leastGap+writing)
}

// canImproveOn reports whether a backup lacks results or a checksum, and a better one can be made now. An extra backup
// must not take the space that deletions have just freed.
func (s *Service) canImproveOn(last state.Backup) bool {
	lacksChecksum := last.Checksum == "" && s.cfg.State.Snapshot().LogVersion() >= state.LogVersionFullStore
	hasSpace := s.cfg.Monitor.Problem() == nil && !s.cfg.Monitor.LacksSpace()
	return (last.ResultsReleased || lacksChecksum) && hasSpace
}

// awaitRetry pauses after a failed backup. The pause ends early when a failing store recovers, when a new change needs
// an extra backup, or when ctx ends. hasFailed says whether the store was failing when the backup began, so that a
// recovery during the backup counts too.
func (s *Service) awaitRetry(ctx context.Context, pause time.Duration, hasFailed bool) {
	ctx, cancel := context.WithTimeout(ctx, pause)
	defer cancel()
	_, hasWaited := s.pending.longestWait()
	for ctx.Err() == nil {
		fails := s.cfg.Monitor.Problem() != nil
		_, waits := s.pending.longestWait()
		if hasFailed && !fails || waits && !hasWaited {
			return
		}
		hasFailed, hasWaited = fails, waits
		_ = wait.Sleep(ctx, time.Second) // the loop checks ctx
	}
}

// lastComplete returns the last backup that was completed in the store, even if it is missing by now.
func lastComplete(all state.Backups) (_ state.Backup, found bool) {
	for _, b := range slices.Backward(all.All) {
		if b.Kind == state.BackupInStore && b.Complete {
			return b, true
		}
	}
	return state.Backup{}, false
}

// due reports whether it is time for a new backup. One from the future does not count, because a clock was wrong.
func due(all state.Backups, p Policy, now time.Time) bool {
	last, ok := lastComplete(all)
	return !ok || last.Key != backupfile.Fingerprint(p.Key) || now.Sub(last.At).Abs() >= p.Interval
}

// inProgress reports whether a node seems to be writing a backup. That node may have died. The replacement of a lost
// backup is urgent, so it waits only about twice as long as the writing should take.
func inProgress(all state.Backups, now time.Time) bool {
	within := usuallyWithin
	if last, _ := lastComplete(all); last.Missing {
		within = min(within, leastWithin+4*time.Duration(last.Bytes/bytesPerSecond)*time.Second)
	}
	return begunWithin(all, now, within)
}

// begunWithin reports whether a backup into the store has begun recently, and is not complete.
func begunWithin(all state.Backups, now time.Time, within time.Duration) bool {
	return slices.ContainsFunc(all.All, func(b state.Backup) bool {
		return b.Kind == state.BackupInStore && !b.Complete && now.Sub(b.At).Abs() < within
	})
}
