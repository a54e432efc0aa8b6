package dashboard

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"ecs/control/api/dashboard/terminal"
	"ecs/internal/task/hint"
	"ecs/internal/text/shellwords"
	"ecs/proto/api"
)

// badge is a state in words. Its tone gives it a colour and a symbol: good, bad, warn, live, wait, paused or off.
type badge struct{ Text, Tone string }

// outcomeWords has the outcomes whose names are not plain words.
var outcomeWords = map[string]string{api.OutcomeOOMKilled: "out of memory", api.OutcomeQueueExpired: "waited too long", api.OutcomeDeadlineExceeded: "past deadline"}

func outcomeBadge(outcome string, exit *int) badge {
	switch {
	case outcome == "":
		return badge{"running", "live"}
	case outcome == api.OutcomeCancelled:
		return badge{outcome, "off"}
	case outcome != api.OutcomeExited || exit == nil:
		return badge{cmp.Or(outcomeWords[outcome], strings.ReplaceAll(outcome, "_", " ")), "bad"}
	case *exit == 0:
		return badge{"succeeded", "good"}
	}
	return badge{fmt.Sprintf("failed, exit %d", *exit), "bad"}
}

// AttemptBadge returns the outcome of one of the task's attempts.
func (taskRow) AttemptBadge(a api.Attempt) badge {
	if a.Saved {
		return badge{"saved", "paused"}
	}
	if a.PassedOn && a.Outcome == api.OutcomeCancelled {
		return badge{"returned", "paused"}
	}
	return outcomeBadge(a.Outcome, a.ExitCode)
}

func commandOf(s api.Spec) string {
	if s.Idle {
		return "(no program of its own)"
	}
	return cmp.Or(shell(slices.Concat(s.Entrypoint, s.Command)), "(the image's own command)")
}

// wholeCommand is commandOf for a batch or a schedule, whose items add arguments.
func wholeCommand(s api.Spec, own api.ItemPattern) string {
	return cmp.Or(terminal.Plain(shellwords.Join(slices.Concat(s.Entrypoint, s.Command, own.Args))), commandOf(s))
}

// taskRow puts a task into words.
type taskRow struct {
	api.Task
	Operates bool   // the visitor may see nodes and other keys
	Input    string // replaces the command on the page of the task's batch
	// failedHere is set only in the task list of one node. It is the attempt that failed to start on that node, if the
	// task's state describes another node.
	failedHere *api.Attempt
}

// showNode makes the row describe the task's last attempt on a node, if that has failed to start. node is an ID or a
// name.
func (r *taskRow) showNode(node string) {
	for i, a := range slices.Backward(r.Attempts) {
		if node == "" || a.Node != node && a.NodeName != node {
			continue
		}
		if a.Node != r.Node && a.Outcome != "" && a.Outcome != api.OutcomeCancelled && a.Started.IsZero() {
			r.failedHere = &r.Attempts[i]
			r.Node, r.NodeName = a.Node, a.NodeName
		}
		return
	}
}

func (t *request) rows(tasks []api.Task) (rows []taskRow) {
	for i := range tasks {
		rows = append(rows, taskRow{Task: tasks[i], Operates: t.operates()})
	}
	return rows
}

// Badge returns the task's state.
func (r taskRow) Badge() badge {
	switch {
	case r.failedHere != nil:
		return r.AttemptBadge(*r.failedHere)
	case r.Stopping != "":
		return badge{"stopping", "warn"}
	case r.Paused != nil && (r.Paused.Cause == api.PauseLost || r.Paused.Cause == api.PauseResumeFailed):
		return badge{"paused", "warn"}
	case r.Paused != nil:
		return badge{"paused", "paused"}
	case r.State == api.StatePending:
		return badge{"waiting", "wait"}
	case r.State == api.StateAssigned:
		return badge{"starting", "live"}
	}
	return outcomeBadge(r.Outcome, r.ExitCode)
}

// Failed reports whether the task has failed.
func (r taskRow) Failed() bool { return r.Badge().Tone == "bad" }

// Name returns the name that the task was given, or "".
func (r taskRow) Name() string { return brief(terminal.Plain(r.Spec.Labels[api.NameLabel])) }

// Label returns the label that is most likely to name the task, as name=value, or "" if it has none.
func (r taskRow) Label() string {
	for _, name := range append([]string{"name", "job"}, slices.Sorted(maps.Keys(r.Spec.Labels))...) {
		if value, ok := r.Spec.Labels[name]; ok {
			return brief(terminal.Plain(name + "=" + value))
		}
	}
	return ""
}

// Waited returns how long the task has been without a node, before and between its attempts. A pause is no
// wait, so only the first start of a sandbox counts. The result is "" if that attempt is no longer listed.
func (r taskRow) Waited() string {
	if r.Spec.Idle && len(r.Attempts) > 0 {
		if r.Attempts[0].Number > 1 {
			return ""
		}
		return duration(r.Attempts[0].Placed.Sub(r.SubmittedAt))
	}
	end := cmp.Or(r.FinishedAt, time.Now())
	waited := end.Sub(r.SubmittedAt)
	for _, a := range r.Attempts {
		waited -= cmp.Or(a.Ended, end).Sub(a.Placed)
	}
	return duration(waited)
}

// Ran returns how long the program has run in its last attempt, or "" if it has not started.
func (r taskRow) Ran() string {
	if r.Times != nil && r.Times.Run != nil && *r.Times.Run > 0 {
		return durationMS(*r.Times.Run)
	}
	if n := len(r.Attempts); n > 0 && r.State != api.StatePending && !r.Attempts[n-1].Started.IsZero() {
		return duration(cmp.Or(r.Attempts[n-1].Ended, time.Now()).Sub(r.Attempts[n-1].Started))
	}
	return ""
}

// Why says in one sentence what the task is doing, or why it has ended.
func (r taskRow) Why() string {
	node := cmp.Or(r.NodeName, r.Node)
	switch {
	case r.Finished():
		return sentence(r.WithNodeNames(r.ending()))
	case r.Stopping != "":
		return "The program was asked to stop, and is killed if it has not ended after its grace period."
	case r.Paused != nil:
		return sentence(r.WithNodeNames(r.Paused.Reason))
	case r.State == api.StateRunning && r.Spec.Idle:
		return sentence("the task accepts commands on " + node + " until it is cancelled or reaches its deadline")
	case r.State == api.StateRunning:
		return sentence("the program is running on " + node)
	case r.ImageProgress != nil:
		return sentence("the node " + node + " is getting the image: " + r.ImageProgress.String())
	case r.State == api.StateAssigned && r.Spec.AwaitFiles && !slices.ContainsFunc(r.Attempts, func(a api.Attempt) bool { return a.Saved }):
		return sentence("the node " + node + " is getting the image and waits for the task's files")
	case r.State == api.StateAssigned:
		return sentence("the node " + node + " is getting the image and starting the container")
	case r.WaitingBecause != "":
		return sentence("the task waits because " + r.WithNodeNames(r.WaitingBecause))
	}
	return "The task waits for a node."
}

func (r taskRow) ending() string {
	var what string
	switch {
	case r.Outcome == api.OutcomeOOMKilled && r.Spec.Resources.MemoryReservation != 0:
		// The node may have run out of memory before the task reached its own limit.
		return r.Reason
	case r.Outcome == api.OutcomeOOMKilled && r.Signal == "" && r.Reason != "":
		return r.Reason // The killed process was not the program itself.
	case r.Outcome == api.OutcomeOOMKilled:
		return "the program was killed because it needed more than its " + size(int64(r.Spec.Resources.Memory)) + " of memory"
	case r.Outcome == api.OutcomeTimedOut:
		return "the program was stopped at its time limit of " + duration(time.Duration(r.Spec.Timeouts.Run))
	case r.Outcome == api.OutcomeDeadlineExceeded && r.Spec.Idle && (strings.Contains(r.Reason, "paused") || strings.Contains(r.Reason, "idle timeout")):
		return hint.WithoutFields(r.Reason)
	case r.Outcome == api.OutcomeDeadlineExceeded && r.Spec.Idle:
		return "the task has reached its deadline"
	case r.Outcome == api.OutcomeCancelled && strings.HasPrefix(r.Reason, "cancelled"):
		return "the task was " + r.Reason
	case r.Outcome == api.OutcomeCancelled:
		what = "the task was cancelled"
	case r.Outcome == api.OutcomeExited && r.Signal != "":
		what = "the program was ended by the signal " + r.Signal
	case r.Outcome == api.OutcomeExited && r.ExitCode != nil:
		what = fmt.Sprintf("the program exited with code %d", *r.ExitCode)
	case r.Outcome == api.OutcomeNodeLost || r.Outcome == api.OutcomeInterrupted || r.Outcome == api.OutcomeDeadlineExceeded,
		r.Outcome == api.OutcomeQueueExpired && len(r.Attempts) > 0:
		what = "the task could not finish"
	default:
		what = "the program could not start"
	}
	return strings.TrimSuffix(what+": "+r.Reason, ": ")
}

// WithNodeNames replaces the ids of the task's nodes in a text by their names.
func (r taskRow) WithNodeNames(text string) string {
	for _, a := range r.Attempts {
		if a.NodeName != "" && !strings.Contains(a.NodeName, a.Node) {
			text = strings.ReplaceAll(text, "node "+a.Node, "node "+a.NodeName)
		}
	}
	return text
}

// ErrorLine applies errorLine to the ends of the output streams, if the API's answer for the task included them.
func (r taskRow) ErrorLine() string { return r.errorLine(inlineEnd(r.Stdout), inlineEnd(r.Stderr)) }

func inlineEnd(s *api.Stream) []byte {
	if s == nil {
		return nil
	}
	if all, err := s.Content(); err == nil && int64(len(all)) == s.Bytes {
		return all
	}
	tail, _ := s.TailContent() // if the tail can't be decoded, no line is quoted
	return tail
}

var looksLikeError = regexp.MustCompile(`(?i)(error|exception|panic|fatal|fail|failed)\b`)

// errorLine guesses which line says why a program has exited with an error: the last one that looks
// like an error and is not indented like a stack trace, or else the last one on standard error.
func (r taskRow) errorLine(stdout, stderr []byte) string {
	if r.Outcome != api.OutcomeExited || !r.Failed() {
		return ""
	}
	return errorLineIn(stdout, stderr)
}

// errorLineIn is errorLine for output of any attempt that has failed.
func errorLineIn(stdout, stderr []byte) string {
	lines := func(b []byte) []string {
		return strings.Split(strings.TrimSpace(terminal.Plain(string(b[max(0, len(b)-quotedBytes):]))), "\n")
	}
	candidates := lines(stderr)
	last := strings.TrimSpace(candidates[len(candidates)-1])
	if last == "" {
		candidates = lines(stdout)
	}
	for _, line := range slices.Backward(candidates) {
		if looksLikeError.MatchString(line) && line[0] != ' ' && line[0] != '\t' {
			return brief(line)
		}
	}
	return brief(last)
}
