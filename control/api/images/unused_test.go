package images_test

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"ecs/control/state"
	"ecs/control/store/images"
	"ecs/test/fake/apitest"
)

func TestWhatAKilledPushHasLeftExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &apitest.Backend{T: t, Store: state.NewStore(state.Limits{})}
		for _, b := range []state.Blob{{ID: "upload"}, {ID: "unused", Digest: "a"}, {ID: "layer", Digest: "b"}, {ID: "image", Digest: "c", Layers: []string{"b"}}} {
			log.Apply(state.BeginBlob{ID: b.ID})
			log.Apply(state.FinishBlob{Blob: b})
		}
		log.Apply(state.NameImage{ImageName: state.ImageName{Name: "app", Digest: "c"}})
		go images.New(log, nil, slog.New(slog.DiscardHandler)).Expire(t.Context())
		for _, want := range []string{"image layer unused upload ", "image layer "} {
			time.Sleep(5 * time.Hour)
			got := ""
			for b := range log.Snapshot().Images().Blobs() {
				got += b.ID + " "
			}
			if got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		}
	})
}
