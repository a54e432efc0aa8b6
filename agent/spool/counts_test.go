package spool

import (
	"errors"
	"os"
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

func TestCountsThatCanNotBeWrittenDoNotOutliveTheirFile(t *testing.T) {
	s := openLive(t, t.TempDir())
	e := s.Create(liveAttemptID, fewKept)
	e.Secure()
	_, _ = e.Stdout().Write([]byte("head"))
	for _, f := range []**os.File{&e.record.counts.file, &e.record.streams[0].writing.file} {
		readOnly, err := os.Open((*f).Name()) // writes fail, as on a full disk
		if err = errors.Join(err, (*f).Close()); err != nil {
			t.Fatal(err)
		}
		*f = readOnly
	}
	_, _ = e.Stdout().Write([]byte("more"))
	s, e = restartLive(t, s)
	if taken, _ := e.record.streams[0].sizes(); taken != 0 {
		t.Fatalf("got %d bytes taken, want none, so that the runtime sends them again", taken)
	}
	_, _ = e.Stdout().Write([]byte("headmore"))
	if got := all(t, s, liveAttemptID, Stdout); string(got) != "headmore" {
		t.Errorf("got %q, want all output", got)
	}
}
