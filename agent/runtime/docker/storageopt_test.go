//go:build engine || full

package docker

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"

	"ecs/internal/telemetry/measure"
	"ecs/test/images"
)

// A file system can have quotas that the engine does not use. The container is made without
// them then; most engines for tests have none.
func TestAContainerIsMadeWhereTheEngineRefusesItsDiskLimit(t *testing.T) {
	r := NewEngine(NewClient(""), "", "", slog.New(slog.DiscardHandler), measure.Discard())
	defer r.client.Close()
	if err := images.Ensure(t.Context(), r.client); err != nil {
		t.Fatal(err)
	}
	id, err := r.create(t.Context(), fmt.Sprintf("ecs-disk-limit-%d", time.Now().UnixNano()), &container.Config{Image: images.Busybox},
		&container.HostConfig{StorageOpt: map[string]string{"size": "1073741824"}})
	if err != nil {
		t.Fatal(err)
	}
	if err := r.remove(t.Context(), id); err != nil {
		t.Error(err)
	}
}
