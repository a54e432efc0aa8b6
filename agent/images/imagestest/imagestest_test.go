package imagestest

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ecs/agent/images"
	"ecs/agent/runtime"
	"ecs/internal/task"
)

func TestImagesDoWhatTheirNamesSay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		i := New()
		for _, tt := range []struct {
			ref  string
			auth *task.RegistryAuth
			want task.Outcome
		}{
			{"docker.io/library/missing:1", nil, task.ImageNotFound},
			{"r.example/x/denied:1", &task.RegistryAuth{Username: "u"}, task.ImageDenied},
			{"r.example/x/denied:1", nil, task.ImageNotFound},
			{"unavailable:1", nil, task.ImageUnavailable},
			{"invalid@sha256:00", nil, task.ImageInvalid},
			{"hang:1", nil, task.PullTimedOut},
			{"slow:1", nil, task.PullTimedOut},
		} {
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			_, err := i.Ensure(ctx, images.Request{Ref: tt.ref, Auth: tt.auth})
			cancel()
			var f *runtime.Failure
			if !errors.As(err, &f) || f.Outcome != tt.want {
				t.Errorf("%s: got %v, want %s", tt.ref, err, tt.want)
			}
		}
		for _, ref := range []string{"slow:1", "busybox:1"} {
			got, err := i.Ensure(t.Context(), images.Request{Ref: ref})
			if err != nil || !strings.HasPrefix(got.ID, "sha256:") {
				t.Errorf("%s: got %+v, %v; want an image", ref, got, err)
			}
		}
		if got := i.Present(t.Context()); !slices.Equal(got, []string{"busybox:1", "slow:1"}) {
			t.Errorf("present: got %v, want what came", got)
		}
	})
}
