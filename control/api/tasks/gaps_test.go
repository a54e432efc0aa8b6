package tasks_test

import (
	"context"
	"net/http"
	"strings"
	"testing"

	"ecs/control/relay"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

// passing is an agent that passes on output that is not kept, and did not wait once.
type passing struct{ *apitest.World }

func (p passing) Attached(_ context.Context, _ *task.Task, stream string, offset int64, send func(relay.Chunk) error) error {
	if stream == api.Stderr {
		return send(relay.Chunk{End: true})
	}
	const begin, end = "begin \xc3", "\x00\x00 end"
	if offset < int64(len(begin)) {
		if err := send(relay.Chunk{Offset: offset, Data: []byte(begin[offset:])}); err != nil {
			return err
		}
	}
	return send(relay.Chunk{Offset: 100, Data: []byte(end), End: true})
}

// Clients that ask for all output get it with its gaps, and others as before.
func TestAttachedClientsLearnOfGaps(t *testing.T) {
	w := apitest.NewWorld(t, func(c *apitest.Config) { c.Outputs = passing{c.Reader.(*apitest.World)} })
	id := w.Submitted(`{"image":"busybox:1"}`)
	attemptID := w.Start(id)
	w.Print(id, api.Stdout, "kept", true)
	w.Print(id, api.Stderr, "", true)
	w.Finish(attemptID, apitest.Exited(0))

	var got strings.Builder
	next := int64(0)
	for e, err := range w.Client().Attached(t.Context(), string(id), "") {
		if err != nil {
			t.Fatal(err)
		}
		if o := e.Output; o != nil {
			data, err := o.Content()
			if err != nil {
				t.Fatal(err)
			}
			if o.Offset > next {
				got.WriteString("[gap]")
			}
			got.Write(data)
			next = o.Offset + int64(len(data))
		}
	}
	if want := "begin \xc3[gap]\x00\x00 end"; got.String() != want || next != 106 {
		t.Errorf("events: got %q up to %d, want %q up to 106", got.String(), next, want)
	}
	c := w.AttachWith(id, "", http.Header{api.HeaderAttached: {"true"}})
	c.ReadUntil("the end", func() bool { return c.Exited() != nil })
	gap := c.Last(func(m *api.AttachMessage) bool { return m.Gap != nil })
	if c.Text[api.ChannelStdout] != "begin \xc3\x00\x00 end" || gap == nil || *gap.Gap != (api.AttachGap{Stream: api.Stdout, Offset: 100}) {
		t.Errorf("attach: got %q and %+v", c.Text, gap)
	}
	if seen := watch(w, t.Context(), id, "", nil); seen.text["1/stdout"] != "kept" {
		t.Errorf("other clients got %q, want what is kept", seen.text)
	}
}

func TestNewTasksAnnounceTheirReader(t *testing.T) {
	w := apitest.NewWorld(t)
	for _, attach := range []bool{false, true} {
		got, err := w.Client().Submit(t.Context(), api.TaskRequest{Image: "busybox:1"}, api.SubmitOptions{Attach: attach})
		if err != nil {
			t.Fatal(err)
		}
		if w.Snapshot().Task(task.ID(got.ID)).Spec.AwaitReader != attach {
			t.Errorf("announced: %v, want the opposite in the task", attach)
		}
	}
}
