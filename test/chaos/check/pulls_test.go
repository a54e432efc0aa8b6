package check

import "testing"

func TestNoItemMayFailForTheSourceOfItsImage(t *testing.T) {
	for _, tt := range []struct {
		rule, name string
		change     func(*History, *Result)
	}{
		{"", "all is well", func(*History, *Result) {}},
		{"S26", "no image", func(_ *History, r *Result) { r.Outcome = "image_unavailable" }},
		{"S26", "another image", func(_ *History, r *Result) { r.Stdout = Digest([]byte("new-2")) }},
		{"S26", "it waits for ever", func(h *History, _ *Result) { h.Pulls[0] = Batch{Err: "timed out"} }},
		{"floor", "no batch", func(h *History, _ *Result) { h.Pulls = nil }},
	} {
		name := []byte("new-1")
		results := []Result{{Record: Record{Outcome: exited, Stdout: Digest(name)}}}
		h := &History{Pulls: []Batch{{Items: []Task{{Stdout: name}}, Results: results}}}
		tt.change(h, &results[0])
		var r report
		r.pulls(h, Floor{Pulls: 1})
		if len(r.all) != r.count[tt.rule] || tt.rule != "" && len(r.all) == 0 {
			t.Errorf("%s: got %v, want violations of %q only", tt.name, r.all, tt.rule)
		}
	}
}
