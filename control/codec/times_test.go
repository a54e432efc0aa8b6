package codec

import (
	"testing"
	"time"

	"ecs/internal/task"
	"ecs/proto/api"
)

func TestServerTimingIsInMillisecondsAndInOrder(t *testing.T) {
	got := ServerTiming(api.Times{Total: Millis(time.Minute), Run: Millis(0), Accepted: Millis(1234567 * time.Nanosecond)})
	if want := "accepted;dur=1.235, run;dur=0.000, total;dur=60000.000"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestStepTimesAddUp(t *testing.T) {
	ms := func(n int) time.Duration { return time.Duration(n) * time.Millisecond }
	tk := &task.Task{Attempts: []task.Attempt{{}}, Timings: task.Timings{Accepted: ms(1), Queued: ms(7), Placed: ms(3), Assigned: ms(1), Image: ms(2),
		Create: ms(8), Start: ms(100), Run: ms(50), Output: ms(20), Reported: ms(1), LeaderTotal: ms(200)}}
	sum := func(t api.Times) float64 {
		total := 0.0
		for _, part := range []*float64{t.Accepted, t.Committed, t.Queued, t.Placed, t.Assigned, t.Image, t.Create, t.Start, t.Run, t.Output, t.Reported, t.Recorded, t.Transfer, t.Answered} {
			if part != nil {
				total += *part
			}
		}
		return total
	}
	later, overhead := StepTimes(tk, nil)
	if *later.Total != 201 || sum(later) != 201 || overhead != ms(151) || later.Committed != nil || later.Answered != nil || later.Recorded != nil {
		t.Errorf("got %+v and overhead %v, want 201 ms in total and no times that this node does not know", later, overhead)
	}
	start := time.Now()
	own, overhead := StepTimes(tk, &NodeTimes{Start: start, Committed: ms(5), Finished: start.Add(ms(210)), Answered: start.Add(ms(214))})
	if *own.Total != 214 || sum(own) != 214 || *own.Queued != 2 || *own.Committed != 5 || *own.Answered != 4 || overhead != ms(164) {
		t.Errorf("got %+v and overhead %v, want 214 ms in total, with the commit subtracted from queued", own, overhead)
	}
	tk.Timings.Queued, tk.Timings.Placed, tk.Timings.LeaderTotal = 0, ms(4), ms(194) // placed as soon as it was accepted
	own, _ = StepTimes(tk, &NodeTimes{Start: start, Committed: ms(5), Finished: start.Add(ms(200)), Answered: start.Add(ms(201))})
	if *own.Total != 201 || sum(own) != 201 || *own.Placed != 0 || *own.Committed != 5 {
		t.Errorf("got %+v, want the commit counted once", own)
	}
	tk.Timings.LeaderTotal = ms(10) // the clocks of the machines differ
	if odd, overhead := StepTimes(tk, nil); *odd.Transfer != 0 || overhead < 0 {
		t.Errorf("got transfer %v and overhead %v, want neither negative", *odd.Transfer, overhead)
	}
	tk.Attempts = nil
	if never, _ := StepTimes(tk, nil); never.Run != nil || never.Placed != nil || never.Accepted == nil {
		t.Errorf("got %+v, want no times of steps that the task never reached", never)
	}
}
