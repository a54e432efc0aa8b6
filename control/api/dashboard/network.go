package dashboard

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"ecs/internal/task/hint"
	"ecs/proto/api"
)

// refusalsTimeout is how long a page waits for the refused hosts of a running task. It is short, because the page
// also waits for output from the same agent.
const refusalsTimeout = time.Second

// hostsView is what a task with a list of hosts was refused.
type hostsView struct {
	Refused  []api.RefusedHost // the most recent one first
	Remedies []hostRemedy
	Unknown  bool // the task's node has not answered
}

// hostRemedy is advice, which may end with flags or a command to copy.
type hostRemedy struct{ Text, Code string }

// readHosts adds the refused hosts of a task that has a list.
func (v *taskView) readHosts(t *request) {
	if v.Spec.Network != "hosts" {
		return
	}
	h, n := new(hostsView), api.Network{RefusedHosts: v.RefusedHosts}
	if v.State == api.StateRunning {
		ctx, cancel := context.WithTimeout(t.r.Context(), refusalsTimeout)
		defer cancel()
		var body bytes.Buffer
		h.Unknown = t.v.Read(ctx, t.subject("tasks")+"/network", 0, 0, &body) != nil || json.Unmarshal(body.Bytes(), &n) != nil
	}
	for _, lack := range hint.ForRefusals(n.RefusedHosts) {
		remedy := hostRemedy{Text: "Try " + lack.Flag + "."}
		if lack.Of == hint.HostEntries && v.Finished() {
			remedy = hostRemedy{"To allow that in a new task, add:", hint.AllowFlags(lack.Hosts)}
		} else if lack.Of == hint.HostEntries {
			remedy = hostRemedy{"To allow that now, run:", hint.AllowCommand(v.ID, v.Spec.AllowHosts, lack.Hosts)}
		}
		remedy.Text = sentence(lack.Why) + " " + remedy.Text
		h.Remedies = append(h.Remedies, remedy)
	}
	h.Refused = slices.Clone(n.RefusedHosts)
	slices.Reverse(h.Refused)
	v.Hosts = h
}

// Words returns the reason of a refusal as plain words.
func (hostsView) Words(reason string) string { return strings.ReplaceAll(reason, "_", " ") }

// HostLists says whether the node takes tasks with a list of hosts, or why it does not.
func (n nodeRow) HostLists() string {
	if n.Attributes["hosts"] == "true" {
		return "offered"
	}
	return strings.TrimSuffix("not offered: "+n.Attributes["hosts_why"], ": ")
}
