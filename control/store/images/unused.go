package images

import (
	"context"
	"slices"
	"time"

	"ecs/control/state"
	"ecs/internal/wait"
	"ecs/proto/api"
)

const (
	// keepUnused is how long the layers of a push that has not finished are kept for the next try. It also limits one upload.
	keepUnused  = 6 * time.Hour
	expireEvery = 10 * time.Minute
	// forgetAtOnce keeps a command well below the size of a log entry.
	forgetAtOnce = 1000
)

// Unused returns the ids and the size of an owner's complete blobs that belong to no image.
func Unused(all state.Images, owner string) (ids []string, bytes int64) {
	for b := range all.BlobsOf(owner) {
		if b.Unused() {
			ids, bytes = append(ids, b.ID), bytes+b.Bytes
		}
	}
	return ids, bytes
}

// Prune removes the blobs that Unused returns.
func (s *Service) Prune(ctx context.Context, owner string) (api.PrunedLayers, error) {
	ids, bytes := Unused(s.state.Snapshot().Images(), owner)
	return api.PrunedLayers{Layers: len(ids), Bytes: bytes}, s.forget(ctx, ids)
}

// DropUnused removes a layer or an image that nothing uses, also after ctx has ended. If that fails, Expire removes it later.
func (s *Service) DropUnused(ctx context.Context, owner, digest string) {
	if b := s.state.Snapshot().Images().Blob(owner, digest); b != nil && b.Unused() {
		_ = s.forget(context.WithoutCancel(ctx), []string{b.ID})
	}
}

// Expire removes what pushes, commits and builds have left behind, until ctx ends. The leader runs it.
func (s *Service) Expire(ctx context.Context) error {
	for {
		var ids []string
		for b := range s.state.Snapshot().Images().Blobs() {
			if b.Unused() && time.Since(b.ChangedAt) >= keepUnused {
				ids = append(ids, b.ID)
			}
		}
		if err := s.forget(ctx, ids); err != nil && ctx.Err() == nil {
			s.blobs.log.Warn("could not remove layers that belong to no image, retrying later", "err", err)
		}
		s.expireBuilds(ctx)
		if err := wait.Sleep(ctx, expireEvery); err != nil {
			return err
		}
	}
}

func (s *Service) expireBuilds(ctx context.Context) {
	done := make(map[string]bool)
	for b := range s.state.Snapshot().Images().Builds() {
		if done[b.Owner] || !b.Expired(time.Now()) {
			continue
		}
		done[b.Owner] = true
		if err := s.state.Change(ctx, state.ExpireBuilds{Owner: b.Owner}, "remove old builds"); err != nil {
			return // the next round tries again
		}
	}
}

func (s *Service) forget(ctx context.Context, ids []string) error {
	for some := range slices.Chunk(ids, forgetAtOnce) {
		if err := s.state.Change(ctx, state.ForgetBlobs{IDs: some}, "remove unused layers"); err != nil {
			return err
		}
	}
	return nil
}
