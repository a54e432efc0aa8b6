package stream

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ecs/control/relay"
	"ecs/internal/task"
	"ecs/proto/api"
)

// trickle sends one piece of output a second. Then it closes the stream, or hangs if ends
// is false.
type trickle struct {
	Outputs
	pieces int
	ends   bool
}

func (o trickle) Output(ctx context.Context, _ *task.Task, _ string, from, _ int64, _ bool, send func(relay.Chunk) error) error {
	for i := from; i < int64(o.pieces); i++ {
		time.Sleep(time.Second)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err := send(relay.Chunk{Offset: i, Data: []byte("x"), End: o.ends && i == int64(o.pieces)-1}); err != nil {
			return err
		}
	}
	if !o.ends {
		<-ctx.Done()
	}
	return ctx.Err()
}

// All output of a failed attempt is sent, however slow the receiver is. If that is not
// possible, the follower returns an error.
func TestOutputOfAFailedAttemptIsCompleteOrReportedLost(t *testing.T) {
	for _, ends := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			const pieces = 10
			failed := task.Attempt{Number: 1, Outcome: task.Exited, StartedAt: time.Now()}
			over := &task.Task{ID: "t1", State: task.Pending, Attempts: []task.Attempt{failed}}
			sent := 0
			f := &follower{outputs: trickle{pieces: pieces, ends: ends}, id: "t1", stream: api.Stdout,
				send: func(position, []byte) error { sent++; time.Sleep(3 * tailTimeout); return nil }}
			if err := f.readEarlier(t.Context(), over); err != nil {
				t.Fatal(err)
			}
			if sent != pieces {
				t.Errorf("got %d pieces, want %d: the time of the receiver must not count", sent, pieces)
			}
			if (f.incomplete == 1) == ends {
				t.Errorf("got attempt %d as incomplete, while the output ends: %v", f.incomplete, ends)
			}
		})
	}
}

// byAttempt has the complete output of each attempt.
type byAttempt struct {
	Outputs
	text map[int]string
}

func (o byAttempt) Output(_ context.Context, t *task.Task, _ string, from, _ int64, _ bool, send func(relay.Chunk) error) error {
	return send(relay.Chunk{Offset: from, Data: []byte(o.text[attemptOf(t)][from:]), End: true})
}

// An attempt may have ended before its follower has seen that it ran.
func TestFailedAttemptsThatNobodySawAreReadOnce(t *testing.T) {
	third := &task.Task{ID: "t1", State: task.Running, Attempts: []task.Attempt{{Number: 1, Outcome: task.Exited}, {Number: 2, Outcome: task.Exited}, {Number: 3}}}
	var sent []string
	late := &follower{outputs: byAttempt{text: map[int]string{1: "of the first", 2: "of the second", 3: "of the third"}}, id: "t1", stream: api.Stdout}
	late.send = func(at position, data []byte) error {
		sent = append(sent, fmt.Sprint(at.attempt, " ", string(data)))
		return nil
	}
	if err := late.readEarlier(t.Context(), third); err != nil {
		t.Fatal(err)
	}
	if want := []string{"1 of the first", "2 of the second"}; !slices.Equal(sent, want) {
		t.Errorf("got %q, want %q", sent, want)
	}
	if err := late.readEarlier(t.Context(), third); err != nil || len(sent) != 2 {
		t.Errorf("got %q, %v after the second call, want nothing more", sent, err)
	}
}
