package state_test

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"ecs/control/state"
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

func prewarm(image string, count int) state.Prewarm {
	return state.Prewarm{Spec: task.Spec{Image: image}, Count: count, Owner: "ann"}
}

func TestPrewarmRequestsReplaceEachOther(t *testing.T) {
	w := newWorld(t)
	counts := func() string {
		var all []string
		for prewarm := range w.sn().Prewarms() {
			all = append(all, fmt.Sprint(prewarm.Spec.Image, prewarm.Count))
		}
		return fmt.Sprint(all)
	}
	for _, step := range []struct {
		prewarm state.Prewarm
		want    string
	}{
		{prewarm("b", 0), "[]"},
		{prewarm("b", 2), "[b2]"},
		{prewarm("a", 1), "[a1 b2]"},
		{prewarm("b", 3), "[a1 b3]"},
		{prewarm("b", 3), "[a1 b3]"},
		{prewarm("a", 0), "[b3]"},
	} {
		before := w.sn()
		kept := slices.Collect(before.Prewarms())
		w.do(step.prewarm)
		if got := counts(); got != step.want {
			t.Errorf("after %s %d: got %s, want %s", step.prewarm.Spec.Image, step.prewarm.Count, got, step.want)
		}
		if now := slices.Collect(before.Prewarms()); fmt.Sprint(now) != fmt.Sprint(kept) {
			t.Errorf("an earlier snapshot has changed: got %v, want %v", now, kept)
		}
	}
	if got := w.sn().PrewarmsOf("b"); len(got) != 1 || got[0].Count != 3 || got[0].Owner != "ann" {
		t.Errorf("got %+v, want 3 of b", got)
	}
	var text bytes.Buffer
	if err := w.sn().Write(&text); err != nil {
		t.Fatal(err)
	}
	restored := state.NewStore(state.Limits{})
	if err := restored.Restore(&text); err != nil || restored.Snapshot().Hash() != w.sn().Hash() {
		t.Errorf("restored: %v, with %v", err, slices.Collect(restored.Snapshot().Prewarms()))
	}
}

func TestPrewarmRequestsAreLimited(t *testing.T) {
	w := newWorld(t)
	code := func(out state.Outcome) task.Code {
		refusal := new(task.Error)
		errors.As(out.Err, &refusal)
		return refusal.Code
	}
	for i := range state.MaxPrewarms {
		w.do(prewarm(fmt.Sprintf("i%03d", i), 1))
	}
	for _, tt := range []struct {
		prewarm state.Prewarm
		want    task.Code
	}{
		{prewarm("one-more", 1), task.CodeTooLarge},
		{prewarm("i000", state.MaxPrewarmCount+1), task.CodeBadRequest},
		{prewarm("", 1), task.CodeBadRequest},
		{prewarm("i000", 2), ""},
	} {
		if got := code(w.do(tt.prewarm)); got != tt.want {
			t.Errorf("%q %d: got %q, want %q", tt.prewarm.Spec.Image, tt.prewarm.Count, got, tt.want)
		}
	}
	w.do(prewarm("i000", 0))
	if got := code(w.do(prewarm("one-more", 1))); got != "" {
		t.Errorf("after one was removed: got %q", got)
	}
}

func TestOwnersShareANameOnlyInTheNewerLogVersion(t *testing.T) {
	for logVersion, want := range map[uint32]int{state.LogVersionOwnPrewarms - 1: 1, state.LogVersionOwnPrewarms: 2} {
		w := newWorld(t)
		w.must(state.UseLogVersion{LogVersion: logVersion})
		for _, owner := range []string{"ben", "ann"} {
			m := state.ToWire(state.Prewarm{Spec: task.Spec{Image: "a"}, Count: 1, Owner: owner}, w.now)
			m.Rules = logVersion
			text, _ := proto.Marshal(&ecsv1.Entry{Commands: []*ecsv1.Command{m}})
			w.index++
			if _, err := w.store.Apply(w.index, text); err != nil {
				t.Fatal(err)
			}
		}
		restored := state.NewStore(state.Limits{})
		if err := restored.Restore(bytes.NewReader(written(t, w.sn()))); err != nil {
			t.Fatal(err)
		}
		if got := restored.Snapshot().PrewarmsOf("a"); len(got) != want || got[0].Owner != "ann" {
			t.Errorf("log version %d: got %+v, want %d requests", logVersion, got, want)
		}
	}
}
