package agent

import (
	"testing"

	"ecs/internal/task"
)

func TestRecentIsBounded(t *testing.T) {
	r := newRecent()
	tok := func(i int) task.AttemptID { return task.AttemptID{Task: "t", Attempt: i, Epoch: 1} }
	for i := range 3 * rememberedAttempts {
		r.add(tok(i))
	}
	if len(r.set) != rememberedAttempts || len(r.ring) != rememberedAttempts {
		t.Errorf("got %d attempts, want %d", len(r.set), rememberedAttempts)
	}
	if !r.has(tok(3*rememberedAttempts-1)) || !r.has(tok(2*rememberedAttempts)) || r.has(tok(2*rememberedAttempts-1)) {
		t.Error("want the newest attempts and no others")
	}
}
