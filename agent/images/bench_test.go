package images

import (
	"context"
	"log/slog"
	"testing"

	"ecs/agent/runtime"
	"ecs/internal/telemetry/measure"
)

// BenchmarkEnsureLocal measures the cost of Ensure for a task whose image is on the
// engine, without the engine's own time.
func BenchmarkEnsureLocal(b *testing.B) {
	s := new(store)
	s.Put("docker.io/library/mine:1", runtime.NodeImage{ID: "sha256:abc"})
	i := New(Config{Store: s, Local: named(b, "allow"), Log: slog.New(slog.DiscardHandler), Metrics: measure.Discard()})
	for b.Loop() {
		if _, err := i.Ensure(context.Background(), Request{Ref: "mine:1", Owner: "o"}); err != nil {
			b.Fatal(err)
		}
	}
}
