package sandboxes_test

import (
	"context"
	"log/slog"
	"sync"
	"testing"

	"ecs/control/sandbox/pause"
	"ecs/control/state"
	"ecs/control/store/images"
	"ecs/internal/objectstore/storetest"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

// overtaken deletes an image once, just before it gets its first use. An overlapping save of the same files does that.
type overtaken struct {
	*apitest.World
	once sync.Once
}

func (o *overtaken) deleteImage() {
	o.once.Do(func() {
		ids, _ := images.Unused(o.Snapshot().Images(), apitest.Alice)
		o.Apply(state.ForgetBlobs{IDs: ids})
	})
}

func (o *overtaken) Change(ctx context.Context, cmd state.Command, what string) error {
	switch cmd := cmd.(type) {
	case state.NoteSaved:
		o.deleteImage()
	case state.NoteSaveError:
		o.T.Errorf("a periodic save has failed: %s", cmd.Reason)
	}
	return o.World.Change(ctx, cmd, what)
}

func (o *overtaken) Submit(ctx context.Context, t *task.Task, quota int) (*task.Task, bool, error) {
	if t.ForkOf != "" {
		o.deleteImage()
	}
	return o.World.Submit(ctx, t, quota)
}

func TestEveryKindOfSaveSurvivesAnOverlappingOne(t *testing.T) {
	for _, kind := range []string{"periodic", "fork", "pause"} {
		t.Run(kind, func(t *testing.T) {
			o := new(overtaken)
			committer := new(images.Committer)
			w := apitest.NewSandboxWorld(t, apitest.WithMaxResult(1<<20), apitest.KeepingFiles(new(storetest.Memory)),
				func(c *apitest.Config) {
					o.World = c.Reader.(*apitest.World)
					c.Change = o.Change
					c.Tasks = o
					*committer = images.Committer{Images: c.StoredImages, Agents: c.Saves}
				})
			agent := *w.Snapshot().Node("a1")
			agent.Attributes[task.AttributeSaveChanges] = "true"
			w.Apply(state.Register{Node: agent})
			id := w.Submitted(`{"image":"busybox:1","idle":true,"save_every":"1s"}`)
			w.Start(id)
			box := w.Client().Sandbox(string(id))

			var err error
			switch kind {
			case "periodic":
				ctx, stop := context.WithCancel(t.Context())
				var leading sync.WaitGroup
				defer leading.Wait()
				defer stop()
				saves := pause.Service{State: w, Change: o.Change, Committer: committer, Agents: &w.Saves,
					Log: slog.New(slog.DiscardHandler)}
				leading.Go(func() { _ = saves.SavePeriodically(ctx) })
			case "fork":
				once, _ := api.New([]string{w.URL}, apitest.Alice, "a-secret", api.WithPatience(0))
				defer once.Close()
				_, err = once.Sandbox(string(id)).Fork(t.Context(), api.ForkRequest{Count: 2})
			case "pause":
				_, err = box.Pause(t.Context())
			}
			if err != nil {
				t.Fatal(err)
			}
			apitest.Eventually(t, "the save", func() bool { return w.Snapshot().Task(id).Saved != nil })
		})
	}
}
