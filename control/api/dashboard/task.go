package dashboard

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"ecs/proto/api"
)

const (
	// storedBytes is how much of each stream the control nodes have themselves. Asking for no more
	// than that does not involve the task's agent.
	storedBytes = 8 << 10
	// agentTimeout is how long a page waits for output and files from an agent, which may hang.
	// searchTimeout replaces it when the output is searched.
	agentTimeout  = 5 * time.Second
	searchTimeout = 30 * time.Second
	// blameNodeFor is for how long after a task's failure its page shows an unhealthy node as a possible cause.
	blameNodeFor = 15 * time.Minute
)

// taskView is one task.
type taskView struct {
	taskRow
	Quote    string   // the line of the output that seems to say why the program has failed
	SickNode *nodeRow // its node, if the task has failed there and the node is sick
	NoRerun  string
	Own      bool // operators cannot pause, resume or link to the sandboxes of others
	Find     string
	Panes    []*pane
	Shown    *api.Task // the task, or the earlier attempt whose output the panes have
	Earlier  []earlierAttempt
	Files    fileList
	Hosts    *hostsView // nil unless it has a list of hosts
	Timings  *waterfall
	SpecJSON string
}

func taskPage(t *request) error {
	v := &taskView{Find: t.r.URL.Query().Get("find")}
	if err := t.v.Ask(fmt.Sprintf("%s?max_inline=%d", t.subject("tasks"), storedBytes), &v.Task); err != nil {
		return err
	}
	v.Own = v.Owner == t.r.Caller.Owner
	v.Operates, v.NoRerun = t.operates(), whyNoRerun(&v.Spec, v.Own)
	if v.Times != nil {
		v.Timings = waterfallOf(v.Times)
	}
	spec, err := specJSON(v.Spec)
	if err != nil {
		return fmt.Errorf("show the spec of %s: %w", v.ID, err)
	}
	v.SpecJSON = spec
	if v.Failed() && v.Operates && v.NodeName != "" && time.Since(v.FinishedAt) < blameNodeFor {
		if n := new(nodeRow); t.v.Ask("/v2/nodes/"+url.PathEscape(v.Node), &n.Node) == nil && (n.Status == "lost" || n.Unfit != "" || len(n.SetAside) > 0 && v.ExitCode == nil) && n.Sick() &&
			(n.Status != "lost" || v.Outcome == api.OutcomeNodeLost) {
			v.SickNode = n
		}
	}
	if v.Shown, err = shownAttempt(t, &v.Task); err != nil {
		return err
	}
	v.readHosts(t)
	live := v.readOutput(t)
	return t.render(http.StatusOK, "task", page{Title: cmp.Or(v.Name(), "Task "+v.ID), Nav: "tasks", Live: live, Data: v})
}

// ShownAttempt returns the number of the earlier attempt whose output the page shows, or 0 for the task's own output.
func (v *taskView) ShownAttempt() int {
	if v.Shown == &v.Task {
		return 0
	}
	return v.Shown.LastAttempt()
}

// readOutput adds what the task's agent has. It returns the address of the page's next update, if any.
func (v *taskView) readOutput(t *request) (live string) {
	timeout := agentTimeout
	if v.Find != "" {
		timeout = searchTimeout
	}
	ctx, cancel := context.WithTimeout(t.r.Context(), timeout)
	defer cancel()
	stdout, stderr := readPane(ctx, t, v.Shown, api.Stdout, v.Shown.Stdout), readPane(ctx, t, v.Shown, api.Stderr, v.Shown.Stderr)
	if v.ShownAttempt() == 0 {
		v.Quote = v.errorLine(stdout.end, stderr.end)
	}
	v.Panes = []*pane{stdout, stderr}
	if len(stderr.Lines) > 0 && (v.Failed() || v.ShownAttempt() > 0 || len(stdout.Lines) == 0) {
		v.Panes = []*pane{stderr, stdout}
	}
	v.Files = listFiles(ctx, t, v.Outputs, maxEntries)
	v.Earlier = readEarlierAttempts(ctx, t, &v.Task)
	if v.Shown.Finished() || !stdout.AtEnd || !stderr.AtEnd {
		return ""
	}
	return t.with(stdout.resume, stderr.resume)
}
