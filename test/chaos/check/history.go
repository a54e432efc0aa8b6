package check

import (
	"fmt"
	"strings"
	"time"
)

// Kinds of Op.
const (
	Submit = "submit"
	Get    = "get"
	Cancel = "cancel"
)

// Results of an Op.
const (
	OK       = "ok"
	Conflict = "conflict" // the key was used with another body
	Failed   = "failed"   // certainly nothing was done
	Unknown  = "unknown"  // it may have been done, or may still be done
)

// Op is one call of a client. Times use CLOCK_BOOTTIME.
type Op struct {
	Kind         string
	Client       int
	Node         string // control node that was called
	Key, Body    string // idempotency key, and which of several bodies
	Call, Return time.Duration
	Result       string
	Seen         Record // the answer, with OK
	Quiet        bool   // there was no fault at that time
}

// Record is a task as returned by a control node.
type Record struct {
	ID       string
	Key      string // from its label, not from the field that is checked
	State    string // pending | assigned | running | finished
	Stopping bool
	Outcome  string
	Exit     int    // -1: none
	Stdout   string // length of what the program wrote, and hash of what is kept
	// Truncated: only the first Kept bytes of Stdout are kept.
	Truncated           bool
	Kept                int
	Attempts            []Attempt
	Submitted, Finished time.Time // leader's wall clock
	// Files is the hash of the tar of its files; empty: none was kept.
	Files string
	// Stored is Stored, NotStored or empty.
	Stored, NotStoredBecause string
	// Unstarted: the reason says that its agent has not started the program.
	Unstarted bool
}

// Attempt is one recorded attempt. Times use wall clocks.
type Attempt struct {
	Number        int
	Node          string
	Outcome       string
	Exit          int // -1: none
	Placed, Ended time.Time
	Saved         bool // it ended by a pause or a move
	PassedOn      bool
}

// Files is the stream of a Fetch that has the content of a task's only file.
const Files = "files"

// Fetch is one stream of a task's output as returned by a control node.
type Fetch struct {
	Task, Key, Node, Stream string
	Size                    int    // of the bytes that arrived
	Got                     string // their Digest
	Err                     string // why no more arrived; empty: the stream ended
	Early                   bool   // it was read during the faults, of which any may have caused Err
}

// Task is a task of the workload with its expected result.
type Task struct {
	Key            string
	AtMostOnce     bool
	Lease          time.Duration
	Infrastructure int // retries
	Program        int
	Exit           int           // expected exit code of every run
	Stdout         []byte        // expected output
	File           []byte        // expected content of its only file; nil: it has none
	Queue          time.Duration // how long it may wait for a node
	// Start is how long the engine may take to start the program.
	Start   time.Duration
	Length  time.Duration // duration of one run of the program
	Backoff time.Duration // the pause before the program is run again for the first time
	GPUs    int
	// Agents are those that can run it.
	Agents []string
}

// Life is one program's run according to its own heartbeats.
type Life struct {
	Task        string // id
	Attempt     int
	Node        string
	First, Last time.Duration // CLOCK_BOOTTIME
	GPUs        []string      // as its node names them
}

// Beat records a heartbeat.
func (l *Life) Beat(at time.Duration) {
	if l.First == 0 || at < l.First {
		l.First = at
	}
	l.Last = max(l.Last, at)
}

// Fault is one injected fault.
type Fault struct {
	Kind       string
	Target     string
	Begin, End time.Duration
	// Bit is the evidence that the fault had an effect; empty: there is none.
	Bit string
	// Leader: the fault could cause a change of the leader.
	Leader bool
	// Spares: the fault must not end any program.
	Spares bool
	// Jump is how far the target's wall clock was ahead during the fault.
	Jump time.Duration
	// Damages: a file of the target was damaged. Spoils is the task whose output it held, if any.
	Damages bool
	Spoils  string
	// LogFrom and LogTo are the sizes of the target's log in bytes when the fault began and ended.
	LogFrom, LogTo int64
	// LosesOutput: the target could not store output during the fault.
	LosesOutput bool
	// Wipes: the disk of the target, an agent, was deleted.
	Wipes bool
	// Stranded: the target, a control node, did not come back as a voter.
	Stranded bool
}

// History is everything that was recorded in a run.
type History struct {
	Ops    []Op
	Tasks  map[string]Task // by key
	Lives  []Life
	Faults []Fault
	// Finals is every task on each control node after the faults.
	Finals map[string][]Record
	// Fetches are the output streams that were read, most of them after the faults.
	Fetches []Fetch
	// Redirected are the calls of ecsctl run.
	Redirected []Redirected
	// Store is nil if the cluster had no object store.
	Store *Store
	// Backups is nil if the cluster made none.
	Backups *Backups
	// Batches is nil if the clients submitted single tasks.
	Batches *Batches
	// Pulls are the batches that began during a fault of the registry or the store, with images that no agent had.
	Pulls []Batch
	// Sandboxes is nil unless the clients paused and resumed sandboxes. Such a run has no other tasks.
	Sandboxes []Sandbox
	// Live has the hash of each control node's state in memory, without its records of backups.
	// Hashes has the hash of the state that was rebuilt from its disk. Snapshots is the
	// number of snapshots that it made or received.
	Live, Hashes map[string]string
	Snapshots    map[string]int
	// Resumed is how long after each loss of a drill the next submission was accepted.
	Resumed []time.Duration
	// Alarms are the lines of the nodes' logs that tell of a panic, a difference or damage.
	Alarms []Alarm
	// AllVote: at the end every control node was ready and had its vote.
	AllVote bool
	// Left lists what still existed a minute after the last task.
	Left []string
	// TakenGPUs has an entry for each agent on which a last task could not get all GPUs.
	TakenGPUs []string
	// Members is how many nodes each control node's gossip knew at the end.
	Members map[string]int
	// Before and After hold the number of resources of each process before and after the
	// work, for example "c1 files".
	Before, After map[string]int
	Nodes         int
	// QuietTerms are the leader's terms during the time before the first fault.
	QuietTerms []uint64
	// Healed is when the last fault was repaired, Settled when every task had finished;
	// zero: that did not happen.
	Began, Healed, Settled time.Duration
	// HealedAt is Healed on the wall clock, which the recorded times use.
	HealedAt time.Time
}

// Floor is how much must have happened for a run to be meaningful.
type Floor struct {
	// Pulls is the number of batches in History.Pulls.
	Pulls                int
	Tasks, Faults, Kinds int
	Replaced             int // attempts on lost agents that could be checked for L3
	Snapshots            int // of each control node
	Fetches              int
	Redirected           int // kinds of stdout with which ecsctl run has succeeded after a retry
	Found                int // damages that a control node found
	Stored, Copied       int // results that their agent uploaded, and those that it gave up on and the leader copied
	Resumed              int // losses after which submissions were accepted again
	Spared               int // programs that ran through the loss of a leader, for longer than a lease
	Pauses, FailedPauses int // see Pauses.Resumed and Pauses.Survived
	Rollbacks            int // see Pauses.RolledBack
}

// Violation is one violated rule.
type Violation struct{ Rule, Text string }

func (v Violation) String() string { return v.Rule + ": " + v.Text }

// report collects violations, but only a few of each rule.
type report struct {
	all       []Violation
	count     map[string]int
	cancelled map[string]time.Duration // when the task of a key may first have been cancelled
}

const (
	mostOfARule = 10
	mostOfAText = 1000
)

func (r *report) add(rule, format string, args ...any) {
	if r.count == nil {
		r.count = make(map[string]int)
	}
	if r.count[rule]++; r.count[rule] <= mostOfARule {
		text := fmt.Sprintf(format, args...)
		r.all = append(r.all, Violation{rule, text[:min(len(text), mostOfAText)]})
	}
}

// All returns all violations in a history.
func All(h *History, floor Floor) []Violation {
	r := &report{cancelled: make(map[string]time.Duration)}
	for _, op := range h.Ops {
		if op.Kind == Cancel && (op.Result == OK || op.Result == Unknown) {
			if first, known := r.cancelled[op.Key]; !known || op.Call < first {
				r.cancelled[op.Key] = op.Call
			}
		}
	}
	r.enough(h, floor)
	r.records(h)
	r.refused(h)
	r.fetched(h)
	r.redirected(h, floor)
	r.stored(h, floor)
	r.backups(h)
	r.batches(h)
	r.pulls(h, floor)
	r.sandboxes(h, floor)
	r.lives(h)
	r.gpus(h)
	r.starts(h)
	r.keys(h)
	r.cancels(h)
	r.liveness(h)
	r.resumed(h)
	r.spared(h)
	r.alarms(h)
	r.rejoined(h)
	r.linear(h)
	return r.all
}

func (r *report) enough(h *History, floor Floor) {
	if judged := r.replaced(h); judged < floor.Replaced {
		r.add("floor", "L3 could be checked for %d attempts, want %d: no agent was gone for long enough while the leader stayed the same", judged, floor.Replaced)
	}
	for _, node := range sorted(h.Hashes) {
		if got := h.Snapshots[node]; got < floor.Snapshots {
			r.add("floor", "%s has %d snapshots, want %d", node, got, floor.Snapshots)
		}
	}
	if len(h.Fetches) < floor.Fetches {
		r.add("floor", "%d streams of output were read, want %d", len(h.Fetches), floor.Fetches)
	}
	if found := Found(h); found < floor.Found {
		r.add("floor", "control nodes found damage %d times, want %d", found, floor.Found)
	}
	if len(h.Resumed) < floor.Resumed {
		r.add("floor", "submissions were accepted again after %d losses, want %d", len(h.Resumed), floor.Resumed)
	}
	if spared := Spared(h); spared < floor.Spared {
		r.add("floor", "%d programs ran through a loss, want %d", spared, floor.Spared)
	}
	accepted, _ := h.Batches.Count()
	kinds, bit := make(map[string]bool), 0
	for _, id := range acknowledged(h) {
		if id != "" {
			accepted++
		}
	}
	for _, f := range h.Faults {
		if f.Bit == "" {
			if !strings.HasPrefix(f.Kind, StartFault) {
				r.add("floor", "%s of %s at %s had no effect", f.Kind, f.Target, f.Begin)
			}
			continue
		}
		bit++
		kinds[f.Kind] = true
	}
	if accepted < floor.Tasks || bit < floor.Faults || len(kinds) < floor.Kinds {
		r.add("floor", "%d tasks, %d faults of %d kinds; want %d, %d of %d: the run is not meaningful",
			accepted, bit, len(kinds), floor.Tasks, floor.Faults, floor.Kinds)
	}
}

// acknowledged returns the tasks that clients received an answer for, by key.
func acknowledged(h *History) map[string]string {
	ids := make(map[string]string)
	for _, op := range h.Ops {
		if op.Result == OK && op.Seen.ID != "" {
			if _, known := ids[op.Key]; !known {
				ids[op.Key] = op.Seen.ID
			}
		}
	}
	return ids
}
