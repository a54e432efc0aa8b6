package runtimetest

import (
	"strconv"
	"testing"
	"time"

	"ecs/agent/runtime"
)

// stats uses a warm container, because its names don't contain the attempt.
func stats(t *testing.T, h Harness) {
	const memory = 20_000_000
	s := spec(h, "alloc", strconv.Itoa(memory), ";", "print", "x", ";", "sleep", "1m")
	a := bind(t, h, startWarm(t, h, s, time.Hour), s).start()
	a.until("x")
	before := a.c.Stats(t.Context())
	if before.ID == "" || before.PID <= 0 || before.Memory < memory || before.Memory > s.Resources.Memory {
		t.Errorf("got %+v, want an ID, a PID and at least %d bytes", before, memory)
	}
	a, err := a.adopt(h.Restart(t))
	if err != nil {
		t.Fatalf("adopt: %v", err)
	}
	if got := a.c.Stats(t.Context()); got.ID != before.ID || got.PID != before.PID || got.Memory < memory {
		t.Errorf("after the adoption: got %+v, want about %+v", got, before)
	}
	a.kill()
	a.exit()
	a.remove()
	if got := a.c.Stats(t.Context()); got != (runtime.Stats{ID: before.ID}) {
		t.Errorf("after the removal: got %+v, want only the ID", got)
	}
}
