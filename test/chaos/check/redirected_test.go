package check

import "testing"

func TestRedirectedStdoutMayDifferOnlyAfterAFailure(t *testing.T) {
	good := Redirected{Into: "file", Attempts: 2, Got: "last", Want: "last"}
	for _, tt := range []struct {
		rule string
		runs []Redirected
	}{
		{"", []Redirected{good, {Into: "pipe", Status: 125, Attempts: 2, Got: "first", Want: "last"}}},
		{"S29", []Redirected{good, {Into: "pipe", Attempts: 2, Got: "both", Want: "last"}}},
		{"floor", []Redirected{{Into: "file", Attempts: 1, Got: "last", Want: "last"}}},
	} {
		var r report
		r.redirected(&History{Redirected: tt.runs}, Floor{Redirected: 1})
		if len(r.all) != r.count[tt.rule] || tt.rule != "" && len(r.all) == 0 {
			t.Errorf("%v: got %v, want violations of %q only", tt.runs, r.all, tt.rule)
		}
	}
}
