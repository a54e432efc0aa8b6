package gce

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"ecs/internal/task"
	"ecs/internal/text"
	"ecs/proto/api"
)

// SetupFailure is why the Setup has failed on a machine.
type SetupFailure struct {
	Machine string   `json:"machine"`
	Reason  string   `json:"reason"`
	Output  []string `json:"output,omitempty"` // the last lines
}

// Error implements error. The text is safe to print on a terminal.
func (f *SetupFailure) Error() string {
	head := fmt.Sprintf("the setup of %s has failed: %s", f.Machine, f.Reason)
	return text.Lines(strings.Join(append([]string{head}, f.Output...), "\n    "), text.Escaped)
}

// giveUp adds to the failure of a setup which command continues afterwards.
func giveUp(d *Deployment, failure error, command string) error {
	return fmt.Errorf("%w\nCorrect the cause, and run `ecsctl dep %s %s`, which replaces the failed machines", failure, command, d.Path)
}

// reportLines is how many lines of output startup.sh reports.
const reportLines = 20

// failureIn returns the failure that startup.sh has last reported on a serial port, or nil. Daemons may log
// the text of users there too, so the script's lines have the instance's id, which tasks cannot know. The lines
// of output have numbers, because rsyslog copies them to the port a second time.
func failureIn(console string, i *Instance) (f *SetupFailure) {
	output := make([]string, reportLines)
	for line := range strings.Lines(console) {
		_, message, _ := strings.Cut(strings.TrimSuffix(line, "\n"), fmt.Sprintf("ecs: setup %d ", i.id))
		kind, rest, _ := strings.Cut(message, ": ")
		switch n, _ := strconv.Atoi(strings.TrimPrefix(kind, "output ")); {
		case n >= 1 && n <= reportLines:
			output[n-1] = rest
		case kind == "failed":
			f = &SetupFailure{Machine: i.Name, Reason: rest}
		case kind == "begins":
			f = nil
			clear(output)
		}
	}
	if f != nil {
		f.Output = slices.DeleteFunc(output, func(line string) bool { return line == "" })
	}
	return f
}

// setupWatch finds the machines whose setup has failed. It is for one goroutine.
type setupWatch struct {
	machines *machines
	reads    map[uint64]*portRead // by id of the instance
	warned   bool
}

// portRead is the last look at the serial port of a machine.
type portRead struct {
	at      time.Time
	failure *SetupFailure
}

const (
	// reportBytes is how much of a serial port's end is read. A failed machine repeats its report.
	reportBytes = 64 << 10
	// readEvery keeps the reads for many starting machines within Google's limits on requests.
	readEvery    = 20 * time.Second
	stoppedEarly = "the machine was stopped before it had joined"
)

// failures returns the failures that these machines report. A port that cannot be read counts as none, because
// waiting is the safe reaction.
func (w *setupWatch) failures(ctx context.Context, all []*Instance) (found []*SetupFailure) {
	reads := map[uint64]*portRead{}
	var reading errgroup.Group
	reading.SetLimit(16)
	for _, i := range all {
		read := &portRead{}
		switch last := w.reads[i.id]; {
		case !i.hasSetup() || i.Authority != "":
		case i.Role == roleControl && i.Status == "TERMINATED":
			read.failure = &SetupFailure{Machine: i.Name, Reason: stoppedEarly}
		case last != nil && time.Since(last.at) < readEvery:
			read = last
		case i.Status == "RUNNING":
			read.at = time.Now()
			reading.Go(func() error {
				ctx, cancel := context.WithTimeout(ctx, readEvery) // a port in a failing zone must not hold up the Scaler
				defer cancel()
				console, err := w.machines.console(ctx, i, -reportBytes)
				read.failure = failureIn(console, i)
				return err
			})
		}
		reads[i.id] = read
	}
	// Other errors pass, or are about a machine that is just starting or ending.
	if err, ok := errors.AsType[*Fault](reading.Wait()); ok && !w.warned &&
		(err.status == http.StatusForbidden || err.status == http.StatusPreconditionFailed) {
		w.warned = true
		w.machines.project.say("warning: failed setups cannot be seen, because Google does not show the serial ports: %s", err.Reason)
	}
	w.reads = reads
	for _, i := range all {
		if f := reads[i.id].failure; f != nil {
			found = append(found, f)
		}
	}
	return found
}

// judge sets the failure of each machine, also from what the cluster knows of it.
func (w *setupWatch) judge(ctx context.Context, all []*agent) {
	var outside []*Instance
	for _, a := range all {
		switch {
		case a.stoppedEarly() && !a.Spot: // A Spot machine may have been preempted.
			a.failure = &SetupFailure{Machine: a.Name, Reason: stoppedEarly}
		case a.node == nil:
			outside = append(outside, a.Instance)
		case a.gvisor && a.node.Attributes[task.AttributeGVisorWhy] != "":
			a.failure = &SetupFailure{Machine: a.Name, Reason: a.node.Attributes[task.AttributeGVisorWhy]}
		}
	}
	for _, f := range w.failures(ctx, outside) {
		all[slices.IndexFunc(all, func(a *agent) bool { return a.Name == f.Machine })].failure = f
	}
}

// overdue returns a failure if a new machine has not worked for too long. A script that breaks the network or
// the containers may leave no report.
func (a *agent) overdue(now time.Time) *SetupFailure {
	if a.Leaving || !a.broken(now) {
		return nil
	}
	reason := fmt.Sprintf("it has not joined within %s", faultyFor+setupLimit)
	if a.node != nil {
		reason = fmt.Sprintf("its agent has not worked for %s: %s", faultyFor, cmp.Or(a.node.Unfit, a.node.Status))
	}
	return &SetupFailure{Machine: a.Name, Reason: reason}
}

// firstFailure returns the failure of one of these machines, or nil. nodes are the cluster's agents by name.
func (w *setupWatch) firstFailure(ctx context.Context, all []*Instance, nodes map[string]*api.Node) *SetupFailure {
	var agents []*agent
	for _, i := range all {
		agents = append(agents, &agent{Instance: i, node: nodes[i.Name]})
	}
	w.judge(ctx, agents)
	for _, a := range agents {
		if a.failure != nil {
			return a.failure
		}
	}
	return nil
}

// SetupFailures returns why some of these machines stay out of the cluster.
func (m *Manager) SetupFailures(ctx context.Context, all []*Instance) []*SetupFailure {
	return m.setups.failures(ctx, all)
}

// removeFailed deletes the machines whose setup has failed, so that a command that is run again tries again.
// It returns the others. next may be nil.
func (m *Manager) removeFailed(ctx context.Context, all []*Instance, next *release, dryRun bool) ([]*Instance, error) {
	failed := map[string]bool{}
	for _, f := range m.setups.failures(ctx, all) {
		failed[f.Machine] = true
	}
	// Before a cluster has formed, nothing is lost with the machines that may still be running an earlier script.
	founding := next != nil && !formed(all) && withName(all, m.d.founderName()) != nil
	var kept []*Instance
	var deleting errgroup.Group
	for _, i := range all {
		switch doomed := failed[i.Name] || founding && i.hasSetup() && !next.made(i); {
		case !doomed:
			kept = append(kept, i)
		case dryRun:
			m.project.say("would delete instance %s, which has not joined", i.Name)
		default:
			deleting.Go(func() error { return m.machines.deleteInstance(ctx, i) })
		}
	}
	return kept, deleting.Wait()
}
