package main

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// event is a line of `go test -json`; see `go doc cmd/test2json`.
type event struct {
	Action, Package, Test, Output string
}

// test names a test, or with an empty name its package.
type test struct{ pkg, name string }

// progress is what is known of a test that has not ended.
type progress struct {
	output []string
	paused bool // it waits for its turn to run in parallel
}

// report prints results, and keeps the output of tests until it is known whether they fail.
type report struct {
	out     io.Writer
	open    map[test]*progress
	failed  []string          // each has the name of a test and its last messages
	skipped map[string][]test // by reason
}

func newReport(out io.Writer) *report {
	return &report{out: out, open: map[test]*progress{}, skipped: map[string][]test{}}
}

// add takes one line, and returns whether it has printed something.
func (r *report) add(line []byte) (printed bool) {
	var e event
	if json.Unmarshal(line, &e) != nil || e.Action == "" {
		fmt.Fprintf(r.out, "%s", line)
		return true
	}
	id := test{e.Package, e.Test}
	switch e.Action {
	case "build-output":
		fmt.Fprint(r.out, e.Output)
		return true
	case "start", "run":
		r.open[id] = new(progress)
	case "pause", "cont":
		if p := r.open[id]; p != nil {
			p.paused = e.Action == "pause"
		}
	case "output":
		if r.open[id] == nil { // the test has ended, but has left a goroutine that prints
			id.name = ""
		}
		if p := r.open[id]; p != nil && !strings.HasPrefix(e.Output, "=== ") {
			p.output = append(p.output, e.Output)
		}
	case "pass", "skip", "fail":
		return r.end(id, e.Action)
	}
	return false
}

// position is the file and line with which a test's message begins.
var position = regexp.MustCompile(`^\s*\S+\.go:\d+: `)

func (r *report) end(id test, result string) (printed bool) {
	if result == "fail" {
		r.fail(id)
		return true
	}
	var output []string
	if p := r.open[id]; p != nil {
		output = p.output
	}
	delete(r.open, id)
	switch {
	case id.name == "" && result == "pass" && len(output) > 0:
		fmt.Fprint(r.out, output[len(output)-1]) // ok, the package, and its time or "(cached)"
		return true
	case id.name != "" && result == "skip":
		reason := "no reason was given"
		for _, line := range output {
			if position.MatchString(line) {
				reason = strings.TrimSpace(position.ReplaceAllString(line, ""))
			}
		}
		r.skipped[reason] = append(r.skipped[reason], id)
	}
	return false
}

// fail prints the output of a test. If a package ends in a panic or a timeout, its running tests get no result, and
// the message is in their output.
func (r *report) fail(id test) {
	if id.name == "" {
		for _, unfinished := range r.sorted() {
			if unfinished.pkg == id.pkg && unfinished.name != "" {
				r.fail(unfinished)
			}
		}
	}
	name := strings.TrimSpace(id.pkg + " " + id.name)
	p := r.open[id]
	delete(r.open, id)
	if p != nil && p.paused {
		return
	}
	var output string
	if p != nil {
		output = strings.Join(p.output, "")
	}
	r.failed = append(r.failed, name+lastMessages(output))
	fmt.Fprintf(r.out, "FAILED: %s\n%s", name, output)
}

// lastMessages returns the first lines of a test's last messages, each after a line break. The reason
// for a failure is hard to find otherwise, because the logs of a cluster's nodes follow it. Tests mark
// those logs with the prefix "--- ", and lastMessages skips them.
func lastMessages(output string) string {
	const mostMessages, mostLines = 8, 6
	var messages []string
	room := 0
	for line := range strings.SplitSeq(output, "\n") {
		if where := position.FindString(line); where != "" {
			room = 0
			if !strings.HasPrefix(line, where+"--- ") {
				messages, room = append(messages, ""), mostLines
			}
		}
		if room > 0 && strings.HasPrefix(line, " ") {
			messages[len(messages)-1] += fmt.Sprintf("\n%.200s", line)
			room--
		}
	}
	return strings.Join(messages[max(0, len(messages)-mostMessages):], "")
}

// sorted returns the tests and packages that have not ended.
func (r *report) sorted() []test {
	return slices.SortedFunc(maps.Keys(r.open), func(a, b test) int { return strings.Compare(a.pkg+" "+a.name, b.pkg+" "+b.name) })
}

func (r *report) sayWhatRuns() {
	var names []string
	for _, id := range r.sorted() {
		if id.name != "" && !strings.Contains(id.name, "/") && !r.open[id].paused {
			names = append(names, id.pkg+" "+id.name)
		}
	}
	if len(names) == 0 {
		fmt.Fprintln(r.out, "...  \tGo is compiling.")
		return
	}
	fmt.Fprintf(r.out, "...  \tThese tests are running: %s\n", strings.Join(names, ", "))
}

// finish prints what was skipped and what has failed, and returns whether all went well.
func (r *report) finish() bool {
	for _, id := range r.sorted() {
		if id.name == "" { // go test was ended
			r.fail(id)
		}
	}
	for _, reason := range slices.Sorted(maps.Keys(r.skipped)) {
		counts := map[string]int{}
		for _, id := range r.skipped[reason] {
			counts[id.pkg]++
		}
		var places []string
		for _, pkg := range slices.Sorted(maps.Keys(counts)) {
			places = append(places, fmt.Sprint(counts[pkg], " in ", pkg))
		}
		fmt.Fprintf(r.out, "Skipped: %s (%s)\n", reason, strings.Join(places, ", "))
	}
	if len(r.failed) > 0 {
		fmt.Fprintf(r.out, "These have failed:\n  %s\n", strings.Join(r.failed, "\n  "))
	}
	return len(r.failed) == 0
}
