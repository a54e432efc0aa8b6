// Package progress shows how far a long upload or download has come.
package progress

import (
	"context"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/wait"
)

const (
	showAfter = 2 * time.Second
	showEvery = 500 * time.Millisecond
	// The rate is averaged over the last rateOver. A transfer without progress for that long is shown as stalled instead.
	rateOver = 5 * time.Second
)

// A Display replaces a status line with the text, or removes the line if the text is empty. cli.Console.Status is an example.
type Display func(text string)

// Hidden is the Display of a transfer whose progress must not be shown.
func Hidden(string) {}

// Copy calls transfer with a writer that forwards to w. After two seconds, it shows the progress until transfer returns. The parameter what
// is the line's label, such as "sending files". total is the expected number of bytes, or 0 if unknown.
func Copy(show Display, what string, total int64, w io.Writer, transfer func(io.Writer) error) error {
	m := &meter{what: what, total: total, to: w}
	ctx, stop := context.WithCancel(context.Background())
	var showing sync.WaitGroup
	showing.Go(func() { m.watch(ctx, show) })
	defer showing.Wait()
	defer stop()
	return transfer(m)
}

// Upload wraps a write function so that it shows its progress as Copy does. Each call of the wrapper is a new try that starts at 0.
func Upload(show Display, total int64, write func(io.Writer) error) func(io.Writer) error {
	return func(w io.Writer) error { return Copy(show, "sending files", total, w, write) }
}

// meter counts the bytes of one transfer.
type meter struct {
	what  string
	total int64
	to    io.Writer
	done  atomic.Int64
}

// Write implements io.Writer.
func (m *meter) Write(p []byte) (int, error) {
	n, err := m.to.Write(p)
	m.done.Add(int64(n))
	return n, err
}

type sample struct {
	at   time.Time
	done int64
}

// watch shows the progress until ctx ends.
func (m *meter) watch(ctx context.Context, show Display) {
	samples, moved := []sample{{at: time.Now()}}, time.Now()
	if wait.Sleep(ctx, showAfter) != nil {
		return
	}
	defer show("")
	for {
		now := sample{time.Now(), m.done.Load()}
		if now.done > samples[len(samples)-1].done {
			moved = now.at
		}
		if samples = append(samples, now); now.at.Sub(samples[1].at) >= rateOver {
			samples = samples[1:]
		}
		show(m.line(samples[0], now, now.at.Sub(moved)))
		if wait.Sleep(ctx, showEvery) != nil {
			return
		}
	}
}

func (m *meter) line(earlier, now sample, still time.Duration) string {
	text := m.what + ": " + cli.BytesText(now.done)
	if m.total > 0 {
		total := max(m.total, now.done) // the total of an upload is an estimate
		text += fmt.Sprintf(" of %s (%d%%)", cli.BytesText(total), 100*now.done/total)
	}
	if still >= rateOver {
		return text + ", no progress for " + still.Truncate(time.Second).String()
	}
	return text + ", " + cli.BytesText(int64(float64(now.done-earlier.done)/now.at.Sub(earlier.at).Seconds())) + "/s"
}
