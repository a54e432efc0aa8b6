package spool

import (
	"testing"
)

func TestAWindowThatAnEarlierVersionContinuedIsNotDamaged(t *testing.T) {
	const before = fewKept + 1000
	s, data := openLive(t, t.TempDir()), filler(2*smallWindow, 1)
	e := s.Create(liveAttemptID, fewKept)
	e.AwaitReader()
	_, _ = e.Stdout().Write(data[:before])
	// The earlier version goes once around the ring, and updates only the plain count.
	overwrite(t, e.record.path(suffixStdout+suffixWindow), windowHeader, data[smallWindow:])
	overwrite(t, e.record.path(suffixCounts), 0, number(len(data)))
	s, e = restartLive(t, s)
	e.Finish()
	wantAttached(t, s, data)
}
