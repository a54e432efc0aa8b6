package apitest

import (
	"bytes"
	"context"
	"io"
	"strings"
	"sync/atomic"
	"time"

	"ecs/control/relay"
	"ecs/control/state"
	"ecs/control/store/images"
	"ecs/internal/task"
	"ecs/proto/api"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/test/fake/layers"
)

// FakeSaves plays the agents from which a commit gets its layers. Each task has changed one file, which has its id.
type FakeSaves struct {
	Err    error        // returned by Changes and Suspend
	Bases  atomic.Int32 // how often Base was called
	OnBase func()       // is called by Base, unless it is nil
	// Layers returns the contents of the layers of an image. If it is nil, the agents are of a release that names none.
	Layers   func(image string) []string
	LayerErr error        // returned by Layer for the content "odd"
	Sent     atomic.Int32 // how many layers were sent
	world    *World
	freezes  atomic.Int64
}

// Changes implements images.Agents.
func (s *FakeSaves) Changes(ctx context.Context, t *task.Task, _ images.Since) (images.Changes, error) {
	return s.Suspend(ctx, t, images.Since{}, 0)
}

// Suspend implements pause.Agents.
func (s *FakeSaves) Suspend(_ context.Context, t *task.Task, _ images.Since, _ time.Duration) (relay.Suspension, error) {
	base := &ecsv1.SavedBase{Id: t.Spec.PinnedImage(), Platform: layers.Platform, Config: []byte(`{"Env":["A=image","B=image"],"Cmd":["sh"]}`)}
	for _, content := range s.contents(t) {
		base.Layers = append(base.Layers, layers.File("base", content).Digest)
	}
	return suspension{bytes.NewReader(layers.File("changed", string(t.ID)).Gzip), base, s, t.Live().AttemptID(t.ID)}, s.Err
}

// Base implements images.Agents.
func (s *FakeSaves) Base(_ context.Context, t *task.Task) (io.Reader, error) {
	s.Bases.Add(1)
	if s.OnBase != nil {
		s.OnBase()
	}
	return bytes.NewReader(layers.File("base", t.Spec.PinnedImage()).Gzip), nil
}

func (s *FakeSaves) contents(t *task.Task) []string {
	if s.Layers == nil {
		return nil
	}
	return s.Layers(t.Spec.Image)
}

// Layer implements images.Agents.
func (s *FakeSaves) Layer(_ context.Context, t *task.Task, first, end int, to io.Writer) (*ecsv1.LayerPiece, error) {
	content := strings.Join(s.contents(t)[first:end], "")
	if content == "odd" {
		return nil, s.LayerErr
	}
	s.Sent.Add(1)
	l := layers.File("base", content)
	return &ecsv1.LayerPiece{DiffId: l.Digest, Unpacked: 4096}, l.Write(to)
}

type suspension struct {
	io.Reader
	base    *ecsv1.SavedBase
	saves   *FakeSaves
	attempt task.AttemptID
}

// Base implements relay.Suspension.
func (s suspension) Base() *ecsv1.SavedBase { return s.base }

// Freeze implements relay.Suspension.
func (s suspension) Freeze() int64 { return s.saves.freezes.Add(1) }

// Layers implements relay.Suspension.
func (suspension) Layers() []string { return nil }

// Busy implements relay.Suspension.
func (suspension) Busy() bool { return false }

// End implements relay.Suspension.
func (s suspension) End() error {
	return s.saves.world.Apply(state.Finish{AttemptID: s.attempt, Result: task.Result{Outcome: task.Paused}}).Err
}

// Pushed stores an image with alice's key. The world must be KeepingFiles.
func (w *World) Pushed(name string, with ...layers.Layer) *api.StoredImage {
	w.T.Helper()
	w.Apply(state.Found{Cluster: "c"})
	image, _, err := layers.Push(w.T.Context(), w.Client(), name, with...)
	if err != nil {
		w.T.Fatal(err)
	}
	return image
}

// Unused implements pause.Agents. Every sandbox is in use.
func (s *FakeSaves) Unused(context.Context, *task.Task) (time.Duration, error) { return 0, nil }

// Use implements pause.Agents.
func (s *FakeSaves) Use(context.Context, *task.Task) {}

// Describe implements pause.Agents. Every image is empty, so none is stored early.
func (s *FakeSaves) Describe(context.Context, *task.Task) (*ecsv1.SavedBase, error) {
	return new(ecsv1.SavedBase), nil
}
