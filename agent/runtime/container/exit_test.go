package container

import (
	"context"
	"log/slog"
	"testing"

	"ecs/agent/runtime/container/initwire"
)

// fakeBackend has no container. It answers only what the tests of this package ask.
type fakeBackend struct {
	Backend
	engineEnded bool
}

func (fakeBackend) Record() Record { return Record{} }

func (fakeBackend) Close() {}

func (b fakeBackend) EndedWithEngine(context.Context, initwire.Exit) bool { return b.engineEnded }

// fakeContainer returns a container without an attempt. fence may be nil.
func fakeContainer(t *testing.T, b fakeBackend, fence Fence) *container {
	life := NewLifetime(nil)
	t.Cleanup(func() { life.End(nil) })
	return NewManager(Config{Fence: fence, Life: life, Log: slog.New(slog.DiscardHandler)}).newContainer(&processes{backend: b}, Dir{}, "")
}

func TestProgramThatEndsWithTheEngineIsInterrupted(t *testing.T) {
	for engineEnded, want := range map[bool]string{false: "", true: engineLost} {
		c := fakeContainer(t, fakeBackend{engineEnded: engineEnded}, nil)
		if got := c.judge.exitReported(t.Context(), initwire.Exit{Code: 3, Cause: initwire.CauseProgram}); got.Interrupted != want || got.Code != 3 {
			t.Errorf("got %+v, want code 3 and interrupted %q", got, want)
		}
	}
}
