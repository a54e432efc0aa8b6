package batch

import (
	"context"
	"fmt"
	"strings"
	"time"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/progress"
	"ecs/internal/wait"
	"ecs/proto/api"
)

const (
	barEvery     = 500 * time.Millisecond
	explainAfter = 2 * time.Second
	// linesEvery is the pause between messages about the progress, or about why the batch waits.
	linesEvery = 10 * time.Second
	// The rate is that of the last rateOver, but of at least rateSamples changes, because items may take hours.
	rateOver    = 30 * time.Second
	rateSamples = 20
	// The bar is left out if a terminal has no room for minBar characters.
	minBar, maxBar = 8, 30
)

func (s *session) showsProgress() bool {
	if s.how.flags.Changed("progress") {
		return s.how.progress
	}
	return s.screen.columns() > 0 && !s.screen.piped
}

// transfers returns where the progress of an upload or a download is shown.
func (s *session) transfers() progress.Display {
	if !s.showsProgress() {
		return progress.Hidden
	}
	return s.screen.setTransfer
}

// watch shows the progress of a batch and why it waits, until ctx ends.
func (s *session) watch(ctx context.Context, b *api.Batch) {
	defer s.screen.setStatus("")
	shows := s.showsProgress()
	bar := shows && s.screen.columns() > 0
	var speed meter
	var waits string
	var paused bool
	silentUntil := time.Now().Add(explainAfter)
	for answered := true; ; {
		now := time.Now()
		if b.Paused {
			speed = meter{} // the pause would spoil the estimate after it
		} else if paused {
			waits = "" // so that the next pause is announced too
		}
		paused = b.Paused
		rate := speed.rate(now, ended(b.Counts))
		switch {
		case bar && answered:
			s.screen.setStatus(statusLine(b, rate, s.screen.columns()-1))
		case bar:
			s.screen.setStatus("the cluster does not respond; trying again")
		}
		switch {
		case now.Before(silentUntil) || !answered:
		case b.WaitingBecause != "" && b.WaitingBecause != waits:
			waits, silentUntil = b.WaitingBecause, now.Add(linesEvery)
			s.screen.say("batch %s waits: %s", b.ID, cli.Printable(waits))
		case shows && !bar:
			silentUntil = now.Add(linesEvery)
			s.screen.say("%s", statusLine(b, rate, 0))
		}
		pause := explainAfter
		if bar {
			pause = barEvery
		}
		if wait.Sleep(ctx, pause) != nil {
			return
		}
		asking, stop := context.WithTimeout(ctx, linesEvery/2)
		latest, err := s.client.Batch(asking, b.ID, 0)
		stop()
		if ctx.Err() != nil {
			return
		}
		if answered = err == nil; answered {
			b = latest
		}
	}
}

// meter measures how fast items end.
type meter struct{ samples []sample }

type sample struct {
	at    time.Time
	ended int
}

// rate records how many items have ended by now, and returns how many have recently ended in a second.
func (m *meter) rate(now time.Time, ended int) float64 {
	if n := len(m.samples); n == 0 || m.samples[n-1].ended != ended {
		m.samples = append(m.samples, sample{now, ended})
	}
	for len(m.samples) > rateSamples && now.Sub(m.samples[1].at) > rateOver {
		m.samples = m.samples[1:]
	}
	if first := m.samples[0]; ended > first.ended && now.After(first.at) {
		return float64(ended-first.ended) / now.Sub(first.at).Seconds()
	}
	return 0
}

// statusLine is progressLine, and also says if the batch is paused.
func statusLine(b *api.Batch, rate float64, width int) string {
	if b.Paused {
		return progressLine(b.Counts, 0, width) + ", paused"
	}
	return progressLine(b.Counts, rate, width)
}

// progressLine describes the progress, after a bar if that fits into the width.
func progressLine(c api.BatchCounts, rate float64, width int) string {
	done, total := ended(c), max(1, c.Items)
	text := fmt.Sprintf("%d/%d, %d failed", done, c.Items, c.Failed)
	if rate > 0 {
		left := time.Duration(min(float64(c.Items-done)/rate, 1e9)) * time.Second
		text += fmt.Sprintf(", %s, %s left", rateText(rate), leftText(left))
	}
	text += fmt.Sprintf(", %d running", c.Running)
	// The bar's length depends only on what is constant, so that it does not jump.
	longest := len(fmt.Sprintf("[] %d/%[1]d, 00 failed, 00.0/s, 00m00s left, 00 running", total))
	length := min(width-longest, maxBar)
	if length < minBar {
		return text
	}
	full := min(length, length*done/total)
	return "[" + strings.Repeat("#", full) + strings.Repeat("-", length-full) + "] " + text
}

func rateText(perSecond float64) string {
	switch {
	case perSecond >= 100:
		return fmt.Sprintf("%.0f/s", perSecond)
	case perSecond >= 1:
		return fmt.Sprintf("%.1f/s", perSecond)
	case perSecond*60 >= 1:
		return fmt.Sprintf("%.1f/min", perSecond*60)
	}
	return fmt.Sprintf("%.1f/h", perSecond*3600)
}

func leftText(d time.Duration) string {
	if d < time.Hour {
		return d.String()
	}
	return strings.TrimSuffix(d.Round(time.Minute).String(), "0s")
}
