//go:build engine || full

package docker

import (
	"context"
	"crypto/rand"
	"log/slog"
	"sync"
	"testing"

	"github.com/docker/docker/api/types/container"

	"ecs/internal/task"
	"ecs/internal/telemetry/measure"
	"ecs/test/images"
)

// The engine continues a call of an agent's process that has ended, so that call can overlap with the
// next process's call for the same attempt.
func TestCreateReplacesAContainerThatIsStillBeingCreated(t *testing.T) {
	e := NewEngine(NewClient(""), rand.Text(), "n1", slog.New(slog.DiscardHandler), measure.Discard())
	defer e.client.Close()
	if err := images.Ensure(t.Context(), e.client); err != nil {
		t.Fatal(err)
	}
	name := "ecs-" + e.cluster
	var calls sync.WaitGroup
	for range 2 {
		calls.Go(func() {
			config := &container.Config{Image: images.Busybox, Labels: e.labels(task.AttemptID{Task: "t", Attempt: 1})}
			if _, err := e.create(t.Context(), name, config, &container.HostConfig{}); err != nil {
				t.Error(err)
			}
		})
	}
	calls.Wait()
	if n, err := RemoveContainers(context.Background(), e.client, e.cluster, e.node); n != 1 || err != nil {
		t.Errorf("got %d containers and %v, want one", n, err)
	}
}
