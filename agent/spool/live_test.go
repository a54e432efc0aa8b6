package spool

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ecs/internal/task"
)

const (
	smallWindow = 64 << 10
	fewKept     = 10_000
)

var liveAttemptID = task.AttemptID{Task: "01live", Attempt: 1, Epoch: 1}

func openLive(t *testing.T, dir string) *Spool {
	s := openAt(t, dir, 1<<30)
	s.window = smallWindow
	return s
}

func writeAll(w io.Writer, data []byte, rng *rand.Rand) {
	for len(data) > 0 {
		n := min(len(data), 1+rng.IntN(smallWindow/8))
		_, _ = w.Write(data[:n]) // never fails
		data = data[n:]
	}
}

func wantNoWindow(t *testing.T, s *Spool, dir string, kept int64) {
	t.Helper()
	files, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		if strings.HasSuffix(f.Name(), suffixWindow) {
			t.Errorf("%s is left", f.Name())
		}
	}
	if _, disk := s.Usage(); disk != kept {
		t.Errorf("%d bytes count as used, want %d", disk, kept)
	}
}

// errBroken is the error of a connection that breaks.
var errBroken = errors.New("the connection broke")

// attachedOnce reads until the end or until about `most` more bytes have come.
func attachedOnce(t *testing.T, s *Spool, got *[]byte, most int) error {
	end := len(*got) + most
	return s.Attach(t.Context(), liveAttemptID, Stdout, int64(len(*got)), func(c Chunk) error {
		if c.Offset != int64(len(*got)) {
			t.Errorf("got a chunk at %d, want one at %d", c.Offset, len(*got))
		}
		*got = append(*got, c.Data...)
		if len(*got) > end {
			return errBroken
		}
		return nil
	})
}

// An attached reader gets every byte, however often its connection breaks and some of what was
// sent to it does not arrive.
func TestAttachedReaderGetsEverything(t *testing.T) {
	for seed := range uint64(20) {
		rng := rand.New(rand.NewPCG(seed, 1))
		dir := t.TempDir()
		s := openLive(t, dir)
		e := s.Create(liveAttemptID, fewKept)
		e.AwaitReader()
		data := filler(rng.IntN(20*smallWindow), byte(seed))
		var writing sync.WaitGroup
		random := rand.New(rand.NewPCG(seed, 2))
		writing.Go(func() { writeAll(e.Stdout(), data, random); e.Finish() })
		var got []byte
		had := 0 // what a client has never shrinks
		for errors.Is(attachedOnce(t, s, &got, rng.IntN(5*smallWindow)), errBroken) {
			had = max(had, len(got)-rng.IntN(smallWindow/4))
			got = got[:had]
		}
		writing.Wait()
		if !bytes.Equal(got, data) {
			t.Fatalf("seed %d: got %d bytes that are not the %d written ones", seed, len(got), len(data))
		}
		out, _ := e.Finish()
		if kept := min(len(data), fewKept); out.Kept != int64(kept) || out.Bytes != int64(len(data)) || out.SHA256 != heldOf(data[:kept]).SHA256 {
			t.Errorf("seed %d: got %d of %d bytes kept, or another hash", seed, out.Kept, out.Bytes)
		}
		if len(data) > fewKept {
			wantNoWindow(t, s, dir, fewKept)
		}
	}
}

func TestAttachedReaderContinuesAfterARestart(t *testing.T) {
	dir, rng := t.TempDir(), rand.New(rand.NewPCG(1, 1))
	data := filler(10*smallWindow, 3)
	s := openLive(t, dir)
	e := s.Create(liveAttemptID, fewKept)
	e.AwaitReader()
	written := fewKept + smallWindow/2
	writeAll(e.Stdout(), data[:written], rng)
	var got []byte
	if err := attachedOnce(t, s, &got, smallWindow/4); !errors.Is(err, errBroken) {
		t.Fatal(err)
	}
	s.Abandon()
	s = openLive(t, dir)
	e, stdout, _, err := s.Reopen(liveAttemptID, e.Name(), fewKept)
	if err != nil || stdout != int64(written) {
		t.Fatalf("got %d bytes, %v, want %d", stdout, err, written)
	}
	var writing sync.WaitGroup
	writing.Go(func() { writeAll(e.Stdout(), data[written:], rng); e.Finish() })
	if err := attachedOnce(t, s, &got, len(data)); err != nil || !bytes.Equal(got, data) {
		t.Errorf("got %d bytes, %v, want the %d written ones", len(got), err, len(data))
	}
	writing.Wait()
	wantNoWindow(t, s, dir, fewKept)
}

// A program must not wait for ever for a reader that takes nothing, has gone or never came.
func TestWriterWaitsForReadersOnlyForAWhile(t *testing.T) {
	data := filler(10*smallWindow, 5)
	for name, tc := range map[string]struct {
		prepare func(*Entry)
		reader  func(read func(send func(Chunk) error))
		want    time.Duration
	}{
		"nobody":    {want: 0},
		"announced": {prepare: (*Entry).AwaitReader, want: returnTimeout},
		"gone":      {reader: func(read func(func(Chunk) error)) { read(func(Chunk) error { return errBroken }) }, want: returnTimeout},
		"stalled": {reader: func(read func(func(Chunk) error)) {
			read(func(Chunk) error { time.Sleep(2 * readerTimeout); return nil })
		}, want: readerTimeout},
		"told to flow": {prepare: func(e *Entry) { e.AwaitReader(); time.AfterFunc(time.Second, func() { e.Flow() }) }, want: time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			synctest.Test(t, func(t *testing.T) {
				s := openLive(t, dir)
				e := s.Create(liveAttemptID, fewKept)
				if tc.prepare != nil {
					tc.prepare(e)
				}
				var reading sync.WaitGroup
				if tc.reader != nil {
					_, _ = e.Stdout().Write(data[:1])
					reading.Go(func() {
						tc.reader(func(send func(Chunk) error) { _ = s.Attach(t.Context(), liveAttemptID, Stdout, 0, send) })
					})
					synctest.Wait()
				}
				began := time.Now()
				writeAll(e.Stdout(), data[1:], rand.New(rand.NewPCG(1, 1)))
				if took := time.Since(began); took != tc.want {
					t.Errorf("the writer waited for %s, want %s", took, tc.want)
				}
				e.Finish()
				reading.Wait()
				s.Expire(time.Now().Add(returnTimeout), MaxAge)
				wantNoWindow(t, s, dir, fewKept)
			})
		})
	}
}

// A reader that was passed over continues with the newest bytes, at their offsets.
func TestGapOfAReaderThatStalled(t *testing.T) {
	dir, data := t.TempDir(), filler(10*smallWindow, 7)
	synctest.Test(t, func(t *testing.T) {
		s := openLive(t, dir)
		e := s.Create(liveAttemptID, fewKept)
		_, _ = e.Stdout().Write(data[:1])
		var reading sync.WaitGroup
		next, missing := int64(0), int64(0)
		reading.Go(func() {
			err := s.Attach(t.Context(), liveAttemptID, Stdout, 0, func(c Chunk) error {
				if next == 0 {
					time.Sleep(2 * readerTimeout)
				}
				missing += c.Offset - next
				next = c.Offset + int64(len(c.Data))
				if !bytes.Equal(c.Data, data[c.Offset:next]) {
					t.Errorf("got other bytes at %d", c.Offset)
				}
				return nil
			})
			if err != nil {
				t.Error(err)
			}
		})
		synctest.Wait()
		writeAll(e.Stdout(), data[1:], rand.New(rand.NewPCG(1, 1)))
		e.Finish()
		reading.Wait()
		if want := int64(len(data) - fewKept - smallWindow); next != int64(len(data)) || missing != want {
			t.Errorf("got output up to %d without %d bytes, want %d without %d", next, missing, len(data), want)
		}
	})
}

// A window that has no space must not cost other tasks their output.
func TestWindowWithoutSpaceEvictsNothing(t *testing.T) {
	s := openAt(t, t.TempDir(), 4*fewKept)
	s.window = smallWindow
	other := task.AttemptID{Task: "01other", Attempt: 1, Epoch: 1}
	e := s.Create(other, fewKept)
	_, _ = e.Stdout().Write(filler(fewKept, 1))
	e.Finish()
	e = s.Create(liveAttemptID, fewKept)
	e.AwaitReader()
	_, _ = e.Stdout().Write(filler(2*fewKept, 2))
	if out, _ := e.Finish(); out.Kept != fewKept || out.Bytes != 2*fewKept {
		t.Errorf("got %d of %d bytes kept", out.Kept, out.Bytes)
	}
	if got := all(t, s, other, Stdout); !bytes.Equal(got, filler(fewKept, 1)) {
		t.Errorf("got %d bytes of another task, want %d", len(got), fewKept)
	}
}

// The writer waits for a reader that has gone only if there is no other, and the time of silence
// before it fell behind does not count.
func TestSilenceAndOtherReadersCostNothing(t *testing.T) {
	dir, data := t.TempDir(), filler(10*smallWindow, 9)
	synctest.Test(t, func(t *testing.T) {
		s := openLive(t, dir)
		e := s.Create(liveAttemptID, fewKept)
		_, _ = e.Stdout().Write(data[:1])
		var reading sync.WaitGroup
		var got []byte
		reading.Go(func() {
			err := s.Attach(t.Context(), liveAttemptID, Stdout, 0, func(c Chunk) error {
				time.Sleep(time.Millisecond)
				got = append(got, c.Data...)
				return nil
			})
			if err != nil {
				t.Error(err)
			}
		})
		synctest.Wait()
		time.Sleep(5 * readerTimeout)
		_ = s.Attach(t.Context(), liveAttemptID, Stdout, 0, func(Chunk) error { return errBroken })
		began := time.Now() // of the clock of synctest
		writeAll(e.Stdout(), data[1:], rand.New(rand.NewPCG(1, 1)))
		e.Finish()
		reading.Wait()
		if took := time.Since(began); !bytes.Equal(got, data) || took >= returnTimeout {
			t.Errorf("got %d bytes within %s, want %d at once", len(got), took, len(data))
		}
	})
}

func TestWindowOfAnEndedStreamSurvivesARestart(t *testing.T) {
	dir, data := t.TempDir(), filler(fewKept+smallWindow/2, 4)
	s := openLive(t, dir)
	e := s.Create(liveAttemptID, fewKept)
	e.AwaitReader()
	writeAll(e.Stdout(), data, rand.New(rand.NewPCG(1, 1)))
	var got []byte
	if err := attachedOnce(t, s, &got, fewKept/2); !errors.Is(err, errBroken) {
		t.Fatal(err)
	}
	e.Finish()
	s.Abandon()
	// Open has the usual size of windows, which does not matter for one that was not filled.
	s = openAt(t, dir, 1<<30)
	s.window = smallWindow
	if err := attachedOnce(t, s, &got, len(data)); err != nil || !bytes.Equal(got, data) {
		t.Errorf("got %d bytes, %v, want %d", len(got), err, len(data))
	}
}

func TestAttachedReaderPassesLostBytes(t *testing.T) {
	s := openLive(t, t.TempDir())
	e := s.Create(liveAttemptID, fewKept)
	e.AwaitReader()
	_, _ = e.Stdout().Write(filler(2*fewKept, 6))
	e.Stdout().(*stream).Skip(5)
	e.Finish()
	next := int64(0)
	err := s.Attach(t.Context(), liveAttemptID, Stdout, 0, func(c Chunk) error {
		next = c.Offset + int64(len(c.Data))
		return nil
	})
	if err != nil || next != 2*fewKept+5 {
		t.Errorf("got the end at %d, %v, want %d", next, err, 2*fewKept+5)
	}
}
