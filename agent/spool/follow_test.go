package spool

import (
	"bytes"
	"errors"
	"os"
	"testing"
	"testing/synctest"
)

// overwrite changes a part of a file.
func overwrite(t *testing.T, path string, at int64, data []byte) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err == nil {
		_, err = f.WriteAt(data, at)
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestIntactBlocksOfARunningTaskAreReadAfterDamage(t *testing.T) {
	s, data := openAt(t, t.TempDir(), 1<<30), filler(4*ChunkBytes, 1)
	e := s.Create(liveAttemptID, 1<<20)
	_, _ = e.Stdout().Write(data)
	overwrite(t, e.record.path(suffixStdout), ChunkBytes+5, []byte("damage"))
	read := func(offset, limit int64, follow bool) (got []byte, err error) {
		err = s.Read(t.Context(), liveAttemptID, Stdout, offset, limit, follow, func(c Chunk) error { got = append(got, c.Data...); return nil })
		return got, err
	}
	if _, err := read(0, 0, false); !errors.Is(err, ErrDamaged) {
		t.Fatalf("got %v, want ErrDamaged", err)
	}
	for _, follow := range []bool{false, true} {
		if got, err := read(2*ChunkBytes, 2*ChunkBytes, follow); err != nil || !bytes.Equal(got, data[2*ChunkBytes:]) {
			t.Errorf("follow %t: got %d bytes, %v, want the blocks after the damage", follow, len(got), err)
		}
	}
	e.Finish()
	if got, err := read(2*ChunkBytes, 0, true); err != nil || !bytes.Equal(got, data[2*ChunkBytes:]) {
		t.Errorf("got %d bytes, %v, want a follower to get the rest after the end", len(got), err)
	}
	if _, err := read(int64(len(data))-1, 1, false); err != nil {
		t.Errorf("got %v for the last byte of the finished stream, which is intact", err)
	}
}

// Control nodes stop following a stream at ErrDamaged, but the output after a window is intact.
func TestADamagedWindowOfARunningTaskIsAGap(t *testing.T) {
	s := openLive(t, t.TempDir())
	e := s.Create(liveAttemptID, fewKept)
	e.AwaitReader()
	_, _ = e.Stdout().Write(filler(fewKept+1000, 1))
	overwrite(t, e.record.path(suffixStdout+suffixWindow), windowHeader+fewKept, []byte("damage"))
	synctest.Test(t, func(t *testing.T) {
		ended := make(chan error, 1)
		go func() {
			ended <- s.Attach(t.Context(), liveAttemptID, Stdout, fewKept, func(c Chunk) error {
				if c.Offset != fewKept+1000 || string(c.Data) != "later" {
					t.Errorf("got %d bytes at %d, want the later output", len(c.Data), c.Offset)
				}
				return errBroken
			})
		}()
		synctest.Wait()
		_, _ = e.Stdout().Write([]byte("later"))
		if err := <-ended; !errors.Is(err, errBroken) {
			t.Errorf("got %v, want the reader to go on", err)
		}
	})
}
