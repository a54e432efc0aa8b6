package progress

import (
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// shown returns the lines for a transfer that writes 1 MiB a second, and then stands still.
func shown(t *testing.T, total int64, seconds int, still time.Duration) (lines []string) {
	synctest.Test(t, func(t *testing.T) {
		err := Copy(func(text string) { lines = append(lines, text) }, "sending", total, io.Discard, func(w io.Writer) error {
			time.Sleep(time.Millisecond)
			for range seconds {
				w.Write(make([]byte, 1<<20))
				time.Sleep(time.Second)
			}
			time.Sleep(still)
			return io.ErrShortWrite
		})
		if err != io.ErrShortWrite {
			t.Errorf("got %v, want the error of the transfer", err)
		}
	})
	return lines
}

func TestAShortTransferShowsNothing(t *testing.T) {
	if lines := shown(t, 1<<20, 1, 0); len(lines) > 0 {
		t.Errorf("got %q", lines)
	}
}

func TestALongTransferIsShownAndThenRemoved(t *testing.T) {
	for total, want := range map[int64]string{
		0:       "sending: 2.0 MiB, 1.0 MiB/s",
		8 << 20: "sending: 2.0 MiB of 8.0 MiB (25%), 1.0 MiB/s",
		1 << 20: "sending: 2.0 MiB of 2.0 MiB (100%), 1.0 MiB/s",
	} {
		if lines := shown(t, total, 3, 0); lines[0] != want || lines[len(lines)-1] != "" {
			t.Errorf("got %q, want %q first and an empty line last", lines, want)
		}
	}
}

func TestATransferThatStandsStillSaysSo(t *testing.T) {
	if lines := shown(t, 0, 3, time.Minute); !slices.Contains(lines, "sending: 3.0 MiB, no progress for 30s") {
		t.Errorf("got %q", lines)
	}
}
