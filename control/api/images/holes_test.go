package images_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"testing"

	"ecs/control/state"
	"ecs/control/store/images"
	"ecs/control/store/objects"
	"ecs/internal/objectstore/storetest"
	"ecs/internal/pki"
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/test/fake/apitest"
	"ecs/test/fake/layers"
)

func TestHolesCountOnlyWhereTheyWouldBeFilled(t *testing.T) {
	const gib, before, since = 1 << 30, state.LogVersionHoles - 1, state.LogVersionHoles
	for name, tt := range map[string]struct {
		logVersion          uint32
		keepsHoles          string
		length              int64
		refused, needsHoles bool
	}{
		"a small hole":        {logVersion: since, length: gib},
		"a huge hole":         {logVersion: since, keepsHoles: "true", length: 1024 * gib, needsHoles: true},
		"no suitable node":    {logVersion: since, length: 40 * gib, refused: true},
		"small, not upgraded": {logVersion: before, keepsHoles: "true", length: gib},
		"huge, not upgraded":  {logVersion: before, keepsHoles: "true", length: 40 * gib, refused: true},
	} {
		t.Run(name, func(t *testing.T) {
			log := &apitest.Backend{T: t, Store: state.NewStore(state.Limits{})}
			log.Apply(state.UseLogVersion{LogVersion: tt.logVersion})
			log.Apply(state.Found{Cluster: "c"})
			log.Apply(state.Register{Node: task.Node{ID: "n", Capacity: task.Capacity{MilliCPU: 1, Memory: 1},
				Attributes: map[string]string{task.AttributeHoles: tt.keepsHoles}}})
			store := objects.NewStore(objects.Config{Store: new(storetest.Memory)}, log.Snapshot)
			service := images.New(log, store, slog.New(slog.DiscardHandler))
			layer := layers.Sparse("a", tt.length, nil)
			err := service.PutLayer(t.Context(), "ann", layer.Digest, bytes.NewReader(layer.Gzip))
			name := state.ImageName{Owner: "ann", Name: "app"}
			image, storeErr := service.Store(t.Context(), name, layers.Config(layer))
			err = errors.Join(err, storeErr)
			if tt.refused && errors.Is(err, &task.Error{Code: task.CodeTooLarge}) {
				return
			}
			if err != nil || tt.refused {
				t.Fatalf("got %v, want a refusal: %t", err, tt.refused)
			}

			stored := log.Snapshot().Images().Blob("ann", image.Digest)
			if stored.NeedsHoles != tt.needsHoles {
				t.Errorf("got NeedsHoles %t", stored.NeedsHoles)
			}
			asAgent := func(context.Context) (pki.Identity, error) { return pki.Identity{Role: pki.RoleAgent}, nil }
			m, err := images.NewServer(service, asAgent).Manifest(t.Context(), &ecsv1.BlobRequest{Id: stored.ID})
			if err != nil {
				t.Fatal(err)
			}
			// An agent of an earlier release reserves and allows only the space in the field unpacked.
			if l := m.Layers[0]; l.Unpacked < tt.length || (l.Holes == tt.length) != (tt.logVersion == since) {
				t.Errorf("got the layer %v", l)
			}
		})
	}
}
