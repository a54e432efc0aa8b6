//go:build engine || full

package main

import (
	"slices"
	"testing"
	"time"

	"ecs/agent/runtime/container/initwire"
)

// BenchmarkOverhead measures the time that a warm container's init adds to a program:
// from the StartRequest until the program is executed, and from its end until the agent has the
// Exit.
func BenchmarkOverhead(b *testing.B) {
	if err := buildOnce(); err != nil { // not part of the measured time
		b.Fatal(err)
	}
	var begin, heard, end []time.Duration
	for b.Loop() {
		c := start(b)
		s := c.greet()
		s.send(initwire.Lease{Deadline: boottime() + time.Minute})
		time.Sleep(50 * time.Millisecond) // init prepares itself
		sent := boottime()
		s.send(initwire.Resume{}, startRequest("true"))
		s.until(func() bool { return s.started != nil })
		heard = append(heard, boottime()-sent)
		s.finish()
		begin = append(begin, s.exit.Started-sent)
		end = append(end, s.exitAt-s.exit.Ended)
		c.done(s)
	}
	for unit, all := range map[string][]time.Duration{"request-to-exec-ms": begin, "request-to-Started-ms": heard, "end-to-Exit-ms": end} {
		slices.Sort(all)
		b.ReportMetric(float64(all[len(all)/2].Microseconds())/1000, unit)
	}
}
