package spool

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
)

// restartLive ends the process of a spool, and reopens its live entry in the next.
func restartLive(t *testing.T, s *Spool) (*Spool, *Entry) {
	t.Helper()
	s.Abandon()
	s.Release(liveAttemptID) // closes the files
	s = openLive(t, s.dir)
	e, _, _, err := s.Reopen(liveAttemptID, fileName(liveAttemptID, 1), fewKept)
	if err != nil {
		t.Fatal(err)
	}
	return s, e
}

// wantAttached checks that an attached reader of a finished stream gets only the right bytes, and
// returns how many it got after the kept ones.
func wantAttached(t *testing.T, s *Spool, data []byte) (n int) {
	t.Helper()
	err := s.Attach(t.Context(), liveAttemptID, Stdout, fewKept, func(c Chunk) error {
		if n += len(c.Data); !bytes.HasPrefix(data[c.Offset:], c.Data) {
			t.Errorf("got wrong bytes at %d", c.Offset)
		}
		return nil
	})
	if err != nil {
		t.Errorf("got %v after %d bytes", err, n)
	}
	return n
}

func TestUnreadOutputOfAnEarlierVersionSurvivesTwoRestarts(t *testing.T) {
	const before = fewKept + 1000
	s, data := openLive(t, t.TempDir()), filler(before+500, 1)
	window := append(append(number(fewKept), make([]byte, windowHeader-8+fewKept)...), data[fewKept:before]...)
	for suffix, content := range map[string][]byte{suffixCounts: number(before), suffixStdout: data[:fewKept], suffixStdout + suffixWindow: window} {
		if err := os.WriteFile(filepath.Join(s.dir, fileName(liveAttemptID, 1)+suffix), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s, e := restartLive(t, s)
	_, _ = e.Stdout().Write(data[before:])
	s, e = restartLive(t, s)
	e.Finish()
	if n := wantAttached(t, s, data); n != len(data)-fewKept {
		t.Errorf("got %d bytes, want %d", n, len(data)-fewKept)
	}
}

func TestTheOldestBlockOfAResumedWindowIsNotOverwritten(t *testing.T) {
	const before = 2*smallWindow + 100 // which is within a block
	s, data := openLive(t, t.TempDir()), filler(before+smallWindow/4-10, 1)
	e := s.Create(liveAttemptID, fewKept)
	e.AwaitReader()
	e.Flow()
	writeAll(e.Stdout(), data[:before], rand.New(rand.NewPCG(1, 1)))
	s, e = restartLive(t, s)
	e.Flow()
	_, _ = e.Stdout().Write(data[before:])
	e.Finish()
	if n := wantAttached(t, s, data); n < smallWindow/4*3 {
		t.Errorf("got %d bytes, want most of the window", n)
	}
}
