package save

import (
	"context"
	"io/fs"
	"path/filepath"

	"ecs/agent/runtime"
	ecsv1 "ecs/proto/ecs/v1"
)

// Describe implements rpc.SavesServer.
func (s *Server) Describe(ctx context.Context, q *ecsv1.SaveRequest) (base *ecsv1.SavedBase, err error) {
	err = s.serve(ctx, q, s.baseSlots, func(files runtime.Saver) error {
		origin, err := files.Origin(ctx)
		if err != nil {
			return err
		}
		base = baseOf(q, origin)
		base.Bytes = sizeOf(ctx, origin.Layers)
		return ctx.Err()
	})
	return base, err
}

// baseOf describes a container's image to a control node. The control node may then request any layer that the
// description lists. This agent always sends a single layer compressed with zstd, so the description lists no layers
// unless the control node accepts zstd.
func baseOf(q *ecsv1.SaveRequest, origin runtime.Origin) *ecsv1.SavedBase {
	base := &ecsv1.SavedBase{Id: origin.ID, Platform: origin.Platform, Config: origin.Config, Included: origin.Included}
	if q.GetZstd() {
		for _, layer := range origin.Layers {
			base.Layers = append(base.Layers, layer.Content)
		}
	}
	return base
}

// sizeOf returns the total size of the files in unpacked layers, in bytes. The result is only an estimate, so sizeOf
// skips the files that it cannot read.
func sizeOf(ctx context.Context, layers []runtime.Layer) (bytes int64) {
	for _, layer := range layers {
		// The final slash makes WalkDir follow layer.Dir if it is a symbolic link, as it is in Docker's classic store.
		_ = filepath.WalkDir(layer.Dir+"/", func(_ string, entry fs.DirEntry, err error) error {
			if err != nil || !entry.Type().IsRegular() {
				return ctx.Err()
			}
			if info, err := entry.Info(); err == nil {
				bytes += info.Size()
			}
			return ctx.Err()
		})
	}
	return bytes
}
