package check

import (
	"fmt"
	"testing"
	"time"
)

func TestEveryResultOfABatchMustBeThereAndRight(t *testing.T) {
	wipe := func(agent string) []Fault {
		return []Fault{{Target: agent, Wipes: true, Begin: time.Minute, End: time.Minute}}
	}
	for _, tt := range []struct {
		rule, name string
		change     func(*History, *Result)
	}{
		{"", "all is well", func(*History, *Result) {}},
		{"S21", "forgotten", func(_ *History, r *Result) { r.Forgotten = true }},
		{"S21", "another exit code", func(_ *History, r *Result) { r.Exit = 1 }},
		{"S21", "two results of one item", func(_ *History, r *Result) { r.Index = 1 }},
		{"S21", "no result", func(h *History, _ *Result) { b := &h.Batches.All[0]; b.Results = b.Results[1:] }},
		{"S21", "another item's record", func(_ *History, r *Result) { r.Stdout = Digest([]byte("b-1")) }},
		{"S21", "another item's bytes", func(_ *History, r *Result) { r.Reads[0].Got = Digest([]byte("b-1")) }},
		{"S21", "stored, and lost with a disk", func(h *History, r *Result) { r.Reads[0].Err, h.Faults = "lost", wipe("p2") }},
		{"S21", "never stored", func(h *History, r *Result) { r.Reads[0].Err, r.Stored, h.Faults = "lost", NotStored, wipe("p3") }},
		{"", "its only copy was deleted", func(h *History, r *Result) { r.Reads[0].Err, r.Stored, h.Faults = "lost", NotStored, wipe("p2") }},
		{"floor", "all records were still there", func(h *History, _ *Result) { h.Batches.Records = 10 }},
	} {
		var b Batch
		h := new(History)
		for i := range 10 {
			id := fmt.Sprint("b-", i)
			sum := Digest([]byte(id))
			b.Items = append(b.Items, Task{Stdout: []byte(id)})
			b.Results = append(b.Results, Result{Index: i, Record: Record{ID: id, Outcome: exited, Stdout: sum, Stored: Stored},
				Reads: []Fetch{{Task: id, Stream: "stdout", Size: len(id), Got: sum}}})
			h.Lives = append(h.Lives, Life{Task: id, Attempt: 1, Node: "p2", First: time.Second, Last: 2 * time.Second})
		}
		h.Batches = &Batches{All: []Batch{b}}
		tt.change(h, &b.Results[0])
		var r report
		if r.batches(h); len(r.all) != r.count[tt.rule] || tt.rule != "" && len(r.all) == 0 {
			t.Errorf("%s: got %v, want violations of %q only", tt.name, r.all, tt.rule)
		}
	}
}
