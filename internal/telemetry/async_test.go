package telemetry

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// gate is a writer that blocks while it is held.
type gate struct {
	held   chan struct{} // nil: it does not block
	text   bytes.Buffer
	writes int
	err    error
}

func (g *gate) Write(p []byte) (int, error) {
	if g.held != nil {
		<-g.held
	}
	g.writes++
	g.text.Write(p)
	return len(p), g.err
}

// withAsyncWriter runs f in a synctest bubble with an AsyncWriter that runs.
func withAsyncWriter(t *testing.T, f func(b *AsyncWriter, g *gate)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		g := new(gate)
		b := NewAsyncWriter(g)
		var run sync.WaitGroup
		run.Go(b.Run)
		f(b, g)
		b.Close()
		run.Wait()
		if n, err := b.Write([]byte("late\n")); n != 0 || err == nil {
			t.Errorf("got %d, %v for a line after Close, want an error", n, err)
		}
	})
}

func TestLinesAreWrittenInOrder(t *testing.T) {
	var want strings.Builder
	var got *gate
	withAsyncWriter(t, func(b *AsyncWriter, g *gate) {
		got, g.held = g, make(chan struct{})
		for i := range 1000 {
			line := fmt.Sprintf("line %d\n", i)
			want.WriteString(line)
			if n, err := b.Write([]byte(line)); n != len(line) || err != nil {
				t.Fatalf("got %d, %v", n, err)
			}
		}
		close(g.held)
	})
	if got.text.String() != want.String() {
		t.Errorf("got %d bytes, want the %d that were written, in order", got.text.Len(), want.Len())
	}
	if got.writes > 2 {
		t.Errorf("got %d writes, want the waiting lines in one write", got.writes)
	}
}

func TestWriteBlocksWhileTheQueueIsFull(t *testing.T) {
	withAsyncWriter(t, func(b *AsyncWriter, g *gate) {
		g.held = make(chan struct{})
		line := bytes.Repeat([]byte("x"), maxWaiting/4)
		written := 0
		go func() {
			for range 12 {
				_, _ = b.Write(line)
				written++
			}
		}()
		synctest.Wait()
		if written > 8 {
			t.Errorf("got %d writes accepted, want at most four that wait and the one in progress", written)
		}
		close(g.held)
		synctest.Wait()
		if written != 12 || g.text.Len() != 12*len(line) {
			t.Errorf("got %d lines and %d bytes, want all 12", written, g.text.Len())
		}
	})
}

func TestWarningsAreWrittenBeforeTheCallReturns(t *testing.T) {
	withAsyncWriter(t, func(b *AsyncWriter, g *gate) {
		log := NewLogger(NewRing(b, 0), slog.LevelInfo).With("node", "a").WithGroup("g")
		log.Info("calm")
		log.Warn("trouble")
		text := g.text.String()
		if !strings.Contains(text, `"calm"`) || !strings.HasSuffix(text, "}\n") || !strings.Contains(text, `"trouble"`) {
			t.Errorf("got %q when the call has returned, want both lines", text)
		}
	})
}

func TestAFailedWriteIsReportedOnce(t *testing.T) {
	withAsyncWriter(t, func(b *AsyncWriter, g *gate) {
		full := errors.New("full")
		g.err = full
		_, _ = b.Write([]byte("a\n"))
		b.Flush()
		g.err = nil
		if _, err := b.Write([]byte("b\n")); !errors.Is(err, full) {
			t.Errorf("got %v, want the error of the previous line", err)
		}
		b.Flush()
		if _, err := b.Write([]byte("c\n")); err != nil {
			t.Errorf("got %v, want no error", err)
		}
	})
}

// Flush must not wait for lines that others log in the meantime, because there might
// always be some.
func TestFlushWaitsForNothingThatCameLater(t *testing.T) {
	withAsyncWriter(t, func(b *AsyncWriter, g *gate) {
		g.held = make(chan struct{})
		defer close(g.held)
		_, _ = b.Write([]byte("first\n"))
		var flushed atomic.Bool
		go func() {
			b.Flush()
			flushed.Store(true)
		}()
		synctest.Wait()
		if flushed.Load() {
			t.Error("Flush returned before the first line was written")
		}
		_, _ = b.Write([]byte("later\n"))
		g.held <- struct{}{} // lets only the first line through
		synctest.Wait()
		if !flushed.Load() {
			t.Error("Flush waits for a line that came after it was called")
		}
	})
}
