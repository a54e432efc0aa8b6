package batch

import (
	"strings"
	"testing"
	"time"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/proto/api"
)

// visible returns what a terminal shows after it has got some text.
func visible(text string) string {
	var rows []string
	for written := range strings.SplitSeq(text, "\n") {
		row := ""
		for pass := range strings.SplitSeq(written, "\r") {
			row = pass + row[min(len(pass), len(row)):]
		}
		rows = append(rows, strings.TrimRight(row, " "))
	}
	return strings.Join(rows, "\n")
}

func TestTheStatusStaysBelowTheOutputAndNeverOverwritesIt(t *testing.T) {
	var tty strings.Builder
	s := &screen{console: &cli.Console{Stdout: &tty, Stderr: &tty}, columns: func() int { return 21 }, shared: true}
	for i, step := range []struct {
		do   func()
		want string
	}{
		{func() { s.setStatus("a status that is longer than the line") }, "a status that is lon"},
		{func() { s.setStatus("status") }, "status"},
		{func() { s.print(printout{stdout: []byte("a\n"), stderr: []byte("b\n")}) }, "a\nb\nstatus"},
		{func() { s.print(printout{stdout: []byte("c")}); s.setStatus("later") }, "a\nb\nc\nlater"},
		{func() { s.print(printout{stdout: []byte("d\ne")}); s.say("f") }, "a\nb\nc\nd\ne\necsctl: f\nlater"},
		{func() { s.setStatus("") }, "a\nb\nc\nd\ne\necsctl: f\n"},
	} {
		if step.do(); visible(tty.String()) != step.want {
			t.Fatalf("step %d: the terminal shows %q, want %q", i, visible(tty.String()), step.want)
		}
	}
}

func TestProgressHasRateFailuresAndTimeLeft(t *testing.T) {
	counts := api.BatchCounts{Items: 1000, Succeeded: 247, Failed: 3, Running: 8}
	for _, c := range []struct {
		rate  float64
		width int
		want  string
	}{
		{12.5, 79, "[#####------------------] 250/1000, 3 failed, 12.5/s, 1m0s left, 8 running"},
		{0.1, 60, "250/1000, 3 failed, 6.0/min, 2h5m left, 8 running"},
		{0, 0, "250/1000, 3 failed, 8 running"},
	} {
		if got := progressLine(counts, c.rate, c.width); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

func TestRateFollowsAChangeAndIgnoresEarlierItems(t *testing.T) {
	var m meter
	now, ended, rate := time.Now(), 5000, 0.0
	for _, perSecond := range []int{100, 2} {
		for range 60 {
			now, ended = now.Add(time.Second), ended+perSecond
			rate = m.rate(now, ended)
		}
		if rate != float64(perSecond) {
			t.Errorf("got %v, want %d", rate, perSecond)
		}
	}
}
