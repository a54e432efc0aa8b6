package tasks

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/results"
	"ecs/internal/access"
	"ecs/internal/task/hint"
	"ecs/proto/api"
)

func tasksShow(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "show ID...", Short: "Show a task: its result, why it waits, and the durations of its steps", Example: "  ecsctl tasks show 01j8zk5m7q"}
	json, find := cli.JSONFlag(c), TakesTasks(e, c, ForResult, false)
	formatText := c.Flags().StringP("format", "f", "", formatUsage)
	var format *taskFormat
	c.PreRunE = func(*cobra.Command, []string) (err error) {
		if *formatText != "" {
			format, err = parseFormat(*formatText, true)
		}
		return err
	}
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, args []string) error {
		ids, err := find(ctx, client, args)
		if err != nil {
			return err
		}
		for i, id := range ids {
			task, err := client.Get(ctx, id)
			if err != nil {
				return fmt.Errorf("show task %s: %w", id, cli.WithListHint(err, cli.ListsTasks))
			}
			shown := []api.Task{*task}
			switch {
			case format != nil:
				err = format.print(e.Stdout, shown)
			case *json:
				err = cli.PrintJSON(e.Stdout, task)
			default:
				if i > 0 {
					fmt.Fprintln(e.Stdout)
				}
				nameNodes(shown)
				AddRefusals(ctx, client.Sandbox(id), &shown[0], time.Time{})
				err = showTask(e.Stdout, &shown[0], endsOfStderr(ctx, client, task), time.Now())
			}
			if err != nil {
				return err
			}
			if format == nil {
				sayRefused(e.Console, &shown[0])
			}
		}
		return nil
	})
}

// Inspect is `ecsctl inspect`, which is `ecsctl tasks show --json` under Docker's name.
func Inspect(e *cli.Env) *cobra.Command {
	c := tasksShow(e)
	c.Use, c.Short = "inspect ID...", "Print all that is known of a task, as JSON"
	c.Example = "  ecsctl inspect 01j8zk5m7q\n  ecsctl inspect --format '{{.ExitCode}}' 01j8zk5m7q"
	_ = c.Flags().Set("json", "true") // the flag exists
	return c
}

// showTask prints the details of a task.
func showTask(w io.Writer, t *api.Task, ends []stderrEnd, now time.Time) error {
	s := cli.NewSheet(w)
	s.Line("Task", t.ID)
	s.Line("Batch", t.Batch)
	s.Line("State", t.Status())
	s.Line("Stopping as", t.Stopping)
	s.Line("Outcome", t.Outcome)
	s.Line("Exit code", codeText(t.ExitCode))
	s.Line("Stop exit code", codeText(t.StopExitCode))
	s.Line("Signal", t.Signal)
	s.Line("Reason", hint.WithoutFields(t.Reason))
	s.Line("Warning", t.Warning)
	s.Line("Hint", t.Hint)
	showSandbox(s, t, now)
	if t.Paused == nil {
		s.Line("Waiting because", t.WaitingBecause)
	}
	if t.QueuePosition > 0 {
		s.Line("Queue position", strconv.Itoa(t.QueuePosition))
	}
	s.Line("Image", t.Spec.Image)
	if p := t.ImageProgress; p != nil {
		s.Line("Getting the image", p.String())
	}
	s.Line("Image digest", t.ImageDigest)
	s.Line("Command", words(t.Spec.Command))
	s.Line("Node", t.Node)
	s.Line("Warm container", t.Warm)
	s.Line("Zone", t.Zone)
	s.Line("Submitted", cli.When(t.SubmittedAt, now))
	s.Line("Submitted by", submitter(t))
	if !t.Finished() {
		s.Line("Deadline", deadlineText(t.Deadline, now))
	}
	s.Line("Finished", cli.When(t.FinishedAt, now))
	s.Line("Idempotency key", t.IdempotencyKey)
	s.Line("Correlation id", t.CID)
	ShowSpec(s, t.Spec)
	showStream(s, "Stdout", t.Stdout)
	showStream(s, "Stderr", t.Stderr)
	showOutputs(s, t)
	showStored(s, t)
	showUsage(s, t.Usage)
	if err := s.Flush(); err != nil {
		return err
	}
	if err := showRefused(w, t.RefusedHosts, now); err != nil {
		return err
	}
	if err := showAttempts(w, t, ends); err != nil {
		return err
	}
	return showTimings(w, t)
}

// submitter names the key that has submitted a task, and its team.
func submitter(t *api.Task) string {
	if t.SubmittedBy == "" {
		return access.KeyLabel(t.Owner, t.KeyName)
	}
	return access.KeyLabel(t.SubmittedBy, t.KeyName) + " of " + t.Owner
}

// ShowSpec adds the limits and settings of a task to a sheet.
func ShowSpec(s cli.Sheet, spec api.Spec) {
	r := spec.Resources
	s.Line("Resources", fmt.Sprintf("%s CPU (at most %s), %s memory, %d pids", r.CPU, r.CPULimit, r.Memory, r.Pids))
	if r.MemoryReservation != 0 {
		s.Line("Reserved memory", r.MemoryReservation.String())
	}
	if r.Shm != 0 {
		s.Line("Shared memory", r.Shm.String())
	}
	if spec.AllowOOMKills {
		s.Line("Kills for memory", "allowed")
	}
	if r.Disk != 0 {
		s.Line("Disk", "at most "+r.Disk.String())
	}
	if r.GPUs != 0 {
		s.Line("GPUs", fmt.Sprint(r.GPUs))
	}
	s.Line("Data sets", strings.Join(spec.Datasets, ", "))
	s.Line("Limits of processes", strings.Join(spec.Ulimits, ", "))
	switch {
	case spec.Idle:
		s.Line("Sandbox", "accepts commands, and has no program of its own")
	case spec.Exec:
		s.Line("Sandbox", "accepts commands")
	}
	switch {
	case spec.PauseByDefault:
		s.Line("At the deadline", "pause (by default)")
	case spec.OnDeadline == api.OnDeadlinePause && spec.AutoResume:
		s.Line("At the deadline", "pause, unless it is in use")
	case spec.OnDeadline == "" && spec.Idle:
		s.Line("At the deadline", api.OnDeadlineEnd)
	default:
		s.Line("At the deadline", spec.OnDeadline)
	}
	if spec.AutoResume {
		s.Line("Auto-resume", "yes")
	}
	showAllowed(s, spec.Network, spec.AllowHosts)
	s.Line("Secrets", strings.Join(spec.Secrets, ", "))
	s.Line("Identity", strings.Join(slices.Concat(spec.Identity, spec.HeaderIdentity), ", "))
	s.Line("Headers added for", strings.Join(spec.HeaderHosts, ", "))
	s.Line("Public ports", portsText(spec.PublicPorts))
	s.Line("Host header", spec.PortHost)
	caps := spec.CapAdd
	if spec.Capabilities != "" {
		caps = append([]string{"those of " + spec.Capabilities}, caps...)
	}
	s.Line("Capabilities", strings.Join(caps, ", "))
	if spec.AllowSetuid {
		s.Line("Setuid programs", "allowed")
	}
	s.Line("User", spec.User)
	s.Line("Working directory", spec.Workdir)
	s.Line("Isolation", spec.Isolation)
	s.Line("Constraints", strings.Join(spec.Placement.Constraints, "; "))
	s.Line("Zones", strings.Join(spec.Placement.Zones, ", "))
	timeouts := fmt.Sprintf("queue %s, pull %s, run %s", spec.Timeouts.Queue, spec.Timeouts.Pull, spec.Timeouts.Run)
	if spec.Timeouts.Total > 0 {
		timeouts += ", total " + spec.Timeouts.Total.String()
	}
	if spec.Timeouts.Idle > 0 {
		timeouts += ", idle " + spec.Timeouts.Idle.String()
	}
	if spec.Timeouts.Paused > 0 {
		timeouts += ", paused " + spec.Timeouts.Paused.String()
	}
	s.Line("Time limits", timeouts)
	s.Line("Delivery", spec.Delivery)
	s.Line("Retries", retriesText(spec.Retry))
	s.Line("Labels", strings.Join(labelPairs(spec.Labels), ", "))
}

func portsText(ports []int) string {
	if slices.Contains(ports, api.AllPorts) {
		return "all"
	}
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(ports), "[]"), " ", ", ")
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

func showStream(s cli.Sheet, name string, st *api.Stream) {
	if st == nil {
		return
	}
	text := cli.BytesText(st.Bytes)
	if st.Truncated {
		text += ", the first " + cli.BytesText(st.Kept) + " kept"
	}
	s.Line(name, text)
}

// showStored prints what the cluster's object store has of a task.
func showStored(s cli.Sheet, t *api.Task) {
	if t.FilesStored {
		s.Line("Input files", "in the object store")
	}
	switch {
	case t.Stored == nil:
	case *t.Stored:
		s.Line("Result", "in the object store")
	default:
		s.Line("Result", "only on a node so far: "+t.NotStoredBecause)
	}
}

func showUsage(s cli.Sheet, u *api.Usage) {
	if u == nil {
		return
	}
	text := u.CPU.String() + " of processor time"
	if u.MemoryPeak > 0 {
		text += ", at most " + cli.BytesText(int64(u.MemoryPeak)) + " of memory"
	}
	s.Line("Used", text)
	if u.OOMKills > 0 {
		s.Line("Killed for memory", strconv.FormatInt(u.OOMKills, 10)+" of its processes")
	}
	if u.PidsRefused > 0 {
		s.Line("Refused", strconv.FormatInt(u.PidsRefused, 10)+" processes and threads, at the limit of pids")
	}
}

// showOutputs prints what was kept of the requested files.
func showOutputs(s cli.Sheet, t *api.Task) {
	s.Line("Outputs", strings.Join(t.Spec.Outputs, ", "))
	if t.Spec.CreateOutputs {
		s.Line("Create outputs", "yes")
	}
	o := t.Outputs
	switch {
	case o == nil:
		return
	case o.Lost != "":
		s.Line("Kept outputs", "none: "+o.Lost)
		return
	}
	text := fmt.Sprintf("%d entries in a tar of %s", o.Entries, cli.BytesText(o.Bytes))
	if o.Truncated && len(o.LeftOut) == 0 {
		text += ", truncated"
	}
	if o.Truncated && t.Spec.MaxOutputs > 0 {
		text += "; the limit is " + t.Spec.MaxOutputs.String()
	}
	s.Line("Kept outputs", text)
	s.Line("Left out", results.LeftOut(o))
	s.Line("Missing outputs", strings.Join(o.Missing, ", "))
}

// showTimings prints the durations of the task's steps in chronological order.
func showTimings(w io.Writer, t *api.Task) error {
	if t.Times == nil {
		return nil
	}
	b := t.Times
	timings := cli.NewTable("MILLISECONDS", "PART", "WHAT")
	for _, part := range []struct {
		ms         *float64
		name, what string
	}{
		{b.Accepted, "accepted", "request read until proposed"},
		{b.Committed, "committed", "until the task was committed"},
		{b.Earlier, "earlier", "earlier attempts, and their waits for a node or a resume"},
		{b.Backoff, "backoff", "pauses before retries"},
		{b.Queued, "queued", "until a node was chosen"},
		{b.Placed, "placed", "until the placement was committed"},
		{b.Assigned, "assigned", "until it was sent to the node"},
		{b.Image, "image", "credentials check, resolution and pull"},
		{b.Create, "create", "container created"},
		{b.Start, "start", "until the program ran"},
		{b.Run, "run", "the program itself"},
		{b.Output, "output", "from its end until all output and files were kept"},
		{b.Reported, "reported", "until the result was sent"},
		{b.Unreported, "unreported", "the last attempt, whose steps its node has not reported"},
		{b.Recorded, "recorded", "until the result was committed"},
		{b.Transfer, "transfer", "between the clocks of two machines"},
		{b.Answered, "answered", "until the response was written"},
		{t.OverheadMS, "overhead", "everything except the run"},
		{b.Total, "total", "from the request to the response"},
	} {
		if part.ms != nil && (*part.ms > 0 || b.Unreported == nil) { // beside unreported time, 0 means unknown
			timings.Add(fmt.Sprintf("%12s", strconv.FormatFloat(*part.ms, 'f', 2, 64)), part.name, part.what)
		}
	}
	if len(timings.Rows) == 0 {
		return nil
	}
	fmt.Fprintln(w, "\nDurations:")
	return timings.Print(w)
}

// words joins the arguments of a command. It quotes those whose limits would be unclear otherwise.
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
