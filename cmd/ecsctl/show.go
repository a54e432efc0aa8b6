package main

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"ecs/internal/task/hint"
	"ecs/proto/api"
)

// sheet prints names and values, one pair per line. It skips empty values.
type sheet struct{ w *tabwriter.Writer }

func newSheet(w io.Writer) sheet { return sheet{tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)} }

func (s sheet) line(name, value string) {
	if value != "" {
		fmt.Fprintf(s.w, "%s:\t%s\n", name, cell(value))
	}
}

// showTask prints the details of a task.
func showTask(w io.Writer, t *api.Task, now time.Time) error {
	s := newSheet(w)
	s.line("Task", t.ID)
	s.line("State", t.State)
	s.line("Stopping as", t.Stopping)
	s.line("Outcome", t.Outcome)
	if t.ExitCode != nil {
		s.line("Exit code", strconv.Itoa(*t.ExitCode))
	}
	if t.StopExitCode != nil {
		s.line("Stop exit code", strconv.Itoa(*t.StopExitCode))
	}
	s.line("Signal", t.Signal)
	s.line("Reason", hint.WithoutFields(t.Reason))
	s.line("Hint", t.Hint)
	s.line("Waiting because", t.WaitingBecause)
	if t.QueuePosition > 0 {
		s.line("Queue position", strconv.Itoa(t.QueuePosition))
	}
	s.line("Image", t.Spec.Image)
	s.line("Image digest", t.ImageDigest)
	s.line("Command", words(t.Spec.Command))
	s.line("Node", t.Node)
	s.line("Warm container", t.Warm)
	s.line("Zone", t.Zone)
	s.line("Submitted", when(t.SubmittedAt, now))
	s.line("Finished", when(t.FinishedAt, now))
	s.line("Idempotency key", t.IdempotencyKey)
	s.line("Correlation id", t.CID)
	showSpec(s, t.Spec)
	showStream(s, "Stdout", t.Stdout)
	showStream(s, "Stderr", t.Stderr)
	showOutputs(s, t)
	showUsage(s, t.Usage)
	if err := s.w.Flush(); err != nil {
		return err
	}
	if len(t.Attempts) > 0 {
		fmt.Fprintln(w, "\nAttempts:")
		if err := attemptTable(t.Attempts, now).print(w); err != nil {
			return err
		}
	}
	return showTimings(w, t)
}

func showSpec(s sheet, spec api.Spec) {
	r := spec.Resources
	s.line("Resources", fmt.Sprintf("%s CPU (at most %s), %s memory, %d pids", r.CPU, r.CPULimit, r.Memory, r.Pids))
	if r.Shm != 0 {
		s.line("Shared memory", r.Shm.String())
	}
	if r.Disk != 0 {
		s.line("Disk", "at most "+r.Disk.String())
	}
	s.line("Limits of processes", strings.Join(spec.Ulimits, ", "))
	s.line("Network", spec.Network)
	caps := spec.CapAdd
	if spec.Capabilities != "" {
		caps = append([]string{"those of " + spec.Capabilities}, caps...)
	}
	s.line("Capabilities", strings.Join(caps, ", "))
	s.line("User", spec.User)
	s.line("Working directory", spec.Workdir)
	s.line("Isolation", spec.Isolation)
	s.line("Constraints", strings.Join(spec.Placement.Constraints, "; "))
	s.line("Zones", strings.Join(spec.Placement.Zones, ", "))
	timeouts := fmt.Sprintf("queue %s, pull %s, run %s", spec.Timeouts.Queue, spec.Timeouts.Pull, spec.Timeouts.Run)
	if spec.Timeouts.Total > 0 {
		timeouts += ", total " + spec.Timeouts.Total.String()
	}
	s.line("Time limits", timeouts)
	s.line("Delivery", spec.Delivery)
	s.line("Retries", retriesText(spec.Retry))
	s.line("Labels", strings.Join(labelPairs(spec.Labels), ", "))
}

// labelPairs returns labels as NAME=value, sorted by name.
func labelPairs(labels map[string]string) (pairs []string) {
	for _, name := range slices.Sorted(maps.Keys(labels)) {
		pairs = append(pairs, name+"="+labels[name])
	}
	return pairs
}

// retriesText describes how often attempts are repeated.
func retriesText(r api.Retry) string {
	text := "no retries of lost attempts"
	if r.Infrastructure != nil && *r.Infrastructure > 0 {
		text = fmt.Sprintf("%d retries of lost attempts", *r.Infrastructure)
	}
	if r.Program == 0 {
		return text
	}
	text += fmt.Sprintf(", %d of the program", r.Program)
	if len(r.OnExitCodes) > 0 {
		text += " on exit codes " + strings.Trim(fmt.Sprint(r.OnExitCodes), "[]")
	}
	return text + ", first after " + r.Backoff.String()
}

func showStream(s sheet, name string, st *api.Stream) {
	if st == nil {
		return
	}
	text := bytesText(st.Bytes)
	if st.Truncated {
		text += ", the first " + bytesText(st.Kept) + " kept"
	}
	s.line(name, text)
}

func showUsage(s sheet, u *api.Usage) {
	if u == nil {
		return
	}
	text := u.CPU.String() + " of processor time"
	if u.MemoryPeak > 0 {
		text += ", at most " + bytesText(int64(u.MemoryPeak)) + " of memory"
	}
	s.line("Used", text)
	if u.OOMKills > 0 {
		s.line("Killed for memory", strconv.FormatInt(u.OOMKills, 10)+" processes")
	}
	if u.PidsRefused > 0 {
		s.line("Refused", strconv.FormatInt(u.PidsRefused, 10)+" processes and threads, at the limit of pids")
	}
}

// showOutputs prints what was kept of the requested files.
func showOutputs(s sheet, t *api.Task) {
	s.line("Outputs", strings.Join(t.Spec.Outputs, ", "))
	o := t.Outputs
	switch {
	case o == nil:
		return
	case o.Lost != "":
		s.line("Kept outputs", "none: "+o.Lost)
		return
	}
	text := fmt.Sprintf("%d entries in a tar of %s", o.Entries, bytesText(o.Bytes))
	if o.Truncated && len(o.LeftOut) == 0 {
		text += ", truncated"
	}
	s.line("Kept outputs", text)
	s.line("Left out", leftOut(o))
	s.line("Missing outputs", strings.Join(o.Missing, ", "))
}

func attemptTable(attempts []api.Attempt, now time.Time) *table {
	t := &table{header: []string{"NUMBER", "NODE", "ZONE", "OUTCOME", "EXIT", "PLACED", "STARTED", "ENDED", "REASON"}}
	for _, a := range attempts {
		outcome := a.Outcome
		if outcome == "" {
			outcome = "live"
		}
		code := ""
		if a.ExitCode != nil {
			code = strconv.Itoa(*a.ExitCode)
		}
		t.add(strconv.Itoa(a.Number), a.Node, a.Zone, outcome, code, age(a.Placed, now), age(a.Started, now), age(a.Ended, now), hint.WithoutFields(a.Reason))
	}
	return t
}

// showTimings prints the durations of the task's steps in chronological order.
func showTimings(w io.Writer, t *api.Task) error {
	if t.Times == nil {
		return nil
	}
	b := t.Times
	timings := &table{header: []string{"MILLISECONDS", "PART", "WHAT"}}
	for _, part := range []struct {
		ms         *float64
		name, what string
	}{
		{b.Accepted, "accepted", "request read until proposed"},
		{b.Committed, "committed", "until the task was committed"},
		{b.Queued, "queued", "until a node was chosen"},
		{b.Placed, "placed", "until the placement was committed"},
		{b.Assigned, "assigned", "until it was sent to the node"},
		{b.Image, "image", "credentials check, resolution and pull"},
		{b.Create, "create", "container created"},
		{b.Start, "start", "until the program ran"},
		{b.Run, "run", "the program itself"},
		{b.Output, "output", "from its end until all output and files were kept"},
		{b.Reported, "reported", "until the result was sent"},
		{b.Recorded, "recorded", "until the result was committed"},
		{b.Transfer, "transfer", "between the clocks of two machines"},
		{b.Answered, "answered", "until the answer was written"},
		{t.OverheadMS, "overhead", "everything except the run"},
		{b.Total, "total", "from the request to the answer"},
	} {
		if part.ms != nil {
			timings.add(fmt.Sprintf("%12s", strconv.FormatFloat(*part.ms, 'f', 2, 64)), part.name, part.what)
		}
	}
	if len(timings.rows) == 0 {
		return nil
	}
	fmt.Fprintln(w, "\nDurations:")
	return timings.print(w)
}

// words quotes arguments so that they can be distinguished.
func words(args []string) string {
	quoted := make([]string, len(args))
	for i, arg := range args {
		quoted[i] = arg
		if arg == "" || strings.ContainsAny(arg, " \t\n'\"\\") {
			quoted[i] = strconv.Quote(arg)
		}
	}
	return strings.Join(quoted, " ")
}

func when(t, now time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.Local().Format("2006-01-02 15:04:05.000 MST") + " (" + age(t, now) + " ago)"
}
