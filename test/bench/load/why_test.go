package main

import (
	"strings"
	"testing"

	"ecs/proto/api"
)

func TestALogIsSummarisedByItsWarningsAndLeaders(t *testing.T) {
	var got strings.Builder
	summariseLog(&got, strings.NewReader(`{"time":"2026-01-01T10:00:01Z","level":"INFO","msg":"leading"}
{"time":"2026-01-01T10:00:02Z","level":"INFO","msg":"attempt assigned"}
{"time":"2026-01-01T10:00:03Z","level":"WARN","msg":"lease expired","err":"first"}
{"time":"2026-01-01T10:00:09Z","level":"WARN","msg":"lease expired","err":"second"}
panic: boom
`))
	const want = `  00:00:00 to 00:00:00, 1 times: lines that are not JSON, as from a panic (panic: boom)
  10:00:01 to 10:00:01, 1 times: leading
  10:00:03 to 10:00:09, 2 times: lease expired (first)
`
	if got.String() != want {
		t.Errorf("got\n%s\nwant\n%s", &got, want)
	}
}

func TestAnAgentThatRegisteredAgainCountsAsLost(t *testing.T) {
	before := []api.Node{{ID: "stays", Epoch: 1}, {ID: "again", Epoch: 2}, {ID: "lost", Epoch: 3}, {ID: "gone", Epoch: 4}}
	now := []api.Node{{ID: "stays", Epoch: 1, Status: "ready"}, {ID: "again", Epoch: 9, Status: "ready"}, {ID: "lost", Epoch: 3, Status: "lost"}}
	if got := lostAgents(before, now); got != 3 {
		t.Errorf("got %d lost agents, want 3", got)
	}
}
