// Package task defines the domain types of the service: tasks, their states and
// transitions, nodes and refusals.
//
// It is pure: it imports only the standard library, starts no goroutine, reads no clock
// and does no I/O. All other packages use its types; their encoding is in proto/ecs/v1.
package task

import (
	"cmp"
	"time"
)

// ID is the permanent id of a task. The first control node that receives the request
// generates it, so that a forwarded or repeated proposal refers to the same task.
type ID string

// NodeID is the permanent id of an agent's node. It survives restarts of the agent.
type NodeID string

// AttemptID identifies one attempt under one lease epoch. Results, progress and output are refused if the
// replicated state has a newer attempt or epoch.
type AttemptID struct {
	Task    ID
	Attempt int    // 1 for the first
	Epoch   uint64 // lease epoch of the node's registration, see Node.Epoch
}

// State is a task's state. States only advance, except that a lost or paused attempt returns an
// unfinished task to Pending.
type State int

// The states of a task, in order.
const (
	Pending  State = iota + 1 // accepted, waits for a node
	Assigned                  // placed on a node, not yet known to run
	Running                   // its program is running
	Finished                  // has its outcome; never changes again
)

// String returns the name used on the wire: pending, assigned, running, finished.
func (s State) String() string {
	switch s {
	case Pending:
		return "pending"
	case Assigned:
		return "assigned"
	case Running:
		return "running"
	case Finished:
		return "finished"
	}
	return "unknown"
}

// ParseState is the inverse of String.
func ParseState(name string) (State, bool) {
	for s := Pending; s <= Finished; s++ {
		if s.String() == name {
			return s, true
		}
	}
	return 0, false
}

// Outcome is how a task or an attempt ended. The list is closed.
type Outcome string

// The outcomes.
const (
	Exited           Outcome = "exited"
	TimedOut         Outcome = "timed_out"
	OOMKilled        Outcome = "oom_killed"
	Cancelled        Outcome = "cancelled"
	ImageNotFound    Outcome = "image_not_found"
	ImageDenied      Outcome = "image_denied"
	ImageUnavailable Outcome = "image_unavailable"
	ImageInvalid     Outcome = "image_invalid"
	PullTimedOut     Outcome = "pull_timed_out"
	StartFailed      Outcome = "start_failed"
	QueueExpired     Outcome = "queue_expired"
	DeadlineExceeded Outcome = "deadline_exceeded"
	Interrupted      Outcome = "interrupted"
	NodeLost         Outcome = "node_lost"
)

// Outcomes lists every outcome, for tests and documentation.
func Outcomes() []Outcome {
	return []Outcome{Exited, TimedOut, OOMKilled, Cancelled, ImageNotFound, ImageDenied,
		ImageUnavailable, ImageInvalid, PullTimedOut, StartFailed, QueueExpired,
		DeadlineExceeded, Interrupted, NodeLost}
}

// Infrastructure reports whether the outcome is a failure of the service and not of the
// program. Such attempts are repeated up to Spec.InfrastructureRetries times.
func (o Outcome) Infrastructure() bool { return o == Interrupted || o == NodeLost }

// Delivery is the delivery guarantee that the caller chose.
type Delivery string

// The delivery guarantees.
const (
	AtLeastOnce Delivery = "at_least_once" // repeated within the infrastructure retry budget
	AtMostOnce  Delivery = "at_most_once"  // an attempt that may have started is never repeated
)

// Network is the network access of a program.
type Network string

// The networks a task may ask for.
const (
	NetworkNone   Network = "none"   // loopback only
	NetworkEgress Network = "egress" // outgoing connections, except to the hosts and the metadata server
	NetworkHosts  Network = "hosts"  // outgoing TCP connections to Spec.AllowHosts
)

// API is the version of the HTTP API with which a task was submitted. v1 tasks keep the
// old defaults.
type API string

// The versions.
const (
	V1 API = "v1"
	V2 API = "v2"
)

// Task is the complete replicated state of one task. It is immutable: a change creates a
// modified copy, so readers need no lock.
type Task struct {
	ID    ID
	CID   string // correlation id of the request that created it
	Trace string // W3C traceparent of that request, or empty
	Owner string // API key or team (access.Key.Owner); only that and operators see the task
	// SubmittedBy is the API key that submitted the task of a team; empty: Owner.
	SubmittedBy string
	Key         string // the caller's idempotency key, or empty
	// BodyMAC is a keyed hash of the spec as submitted. A second submission with the same Key and another
	// BodyMAC is refused as a conflict.
	BodyMAC []byte
	API     API
	Spec    Spec
	// Repository is the registry and path of Spec.Image, as the proposing control node reads that
	// name with its default registry. The log compares it with the owner's ceilings, and does not
	// keep it in the accepted task.
	Repository string
	// Batch is the batch of which the task is an item, or empty. The batch has the secrets that its
	// items share.
	Batch ID
	// Webhook is the encrypted receiver that is called when the task finishes, or empty. A finished
	// task no longer has it. It is not part of Spec, because agents must not get it.
	Webhook []byte
	// StoredFiles is nil unless the object store has the files that Spec.AwaitFiles announces. For
	// the items of a batch, the batch's template has it.
	StoredFiles *StoredFiles

	// Seq orders tasks by acceptance across the whole cluster.
	Seq   uint64
	State State
	// BackingOff: the program failed and will be run again, but not before the RetryAt of
	// its last attempt. Until then the task is Pending without being in the queue.
	BackingOff bool
	Hold       Hold
	// StopAs, if set, is the outcome that an unfinished task is to end with: Cancelled or
	// DeadlineExceeded.
	StopAs Outcome
	// StopReason explains to people why the task was stopped. It is set since log version 3.
	StopReason string
	// StopGrace replaces the spec's Timeouts.Grace for this stop, if it is not zero.
	StopGrace time.Duration
	Attempts  []Attempt // the last one is the current one
	Result    *Result   // nil until Finished

	SubmittedAt time.Time // leader's wall clock when proposed
	FinishedAt  time.Time
	// ReadAt is when the cluster has noted that a caller who waited has got the result, or zero. The record may be
	// deleted early from then on.
	ReadAt time.Time
	// MovedDeadline replaces the deadline that the spec's Timeouts.Total sets, if it is not zero.
	MovedDeadline time.Time
	// DeadlineSpan is how far ahead the owner or a resume has last set the deadline; see UseLasts. Zero means Timeouts.Total.
	DeadlineSpan time.Duration
	Timings      Timings

	Recovery Recovery
	// LinksRevokedAt is when the tokens for the task's ports were last revoked, or zero. It only grows. Each token has the value
	// from the time of its issue, so no clocks are compared.
	LinksRevokedAt time.Time

	// The rest is for idle tasks.

	// Saved is nil unless the files of an unfinished task have been saved.
	Saved *Saved
	// Paused is set while the task is Pending without being in the queue. Such a task has Saved.
	Paused *Pause
	// ResumeFor is set from a resume until the new start, and is the time from that start until the deadline.
	ResumeFor time.Duration
	// ResumeTickets identify the callers who wait for the resume and may withdraw it. The list is empty if one caller
	// wants the resume to go on without it. It has a meaning only while IsResuming is true.
	ResumeTickets []uint64
	// PauseWanted means that a caller has paused the sandbox while its machine did not respond, or that its deadline
	// has passed during an outage. The leader retries the pause until the live attempt ends or the sandbox is resumed.
	PauseWanted bool
	// PauseAskedFor is the number of the last attempt that a caller has asked to pause, or 0. The pause may have failed.
	PauseAskedFor int
	Moves         int
	// PauseError says why the last pause at the deadline or the last move has failed.
	PauseError string
	// SaveError says why the last periodic save has failed. It is empty again after a save has succeeded.
	SaveError string
	Rollback  *Rollback // nil: it has never lost changes or processes unasked
	ForkOf    ID
}

// LastAttempt returns the number of the newest attempt, or 0 if there is none.
func (t *Task) LastAttempt() int {
	if len(t.Attempts) == 0 {
		return 0
	}
	return t.Attempts[len(t.Attempts)-1].Number
}

// Attempt returns the attempt with a number, or nil if the task does not list it; see KeptAttempts.
func (t *Task) Attempt(number int) *Attempt {
	if i := len(t.Attempts) - 1 - (t.LastAttempt() - number); i >= 0 && i < len(t.Attempts) {
		return &t.Attempts[i]
	}
	return nil
}

// Deadline returns when the task is stopped as DeadlineExceeded, by the leader's wall clock. It is zero
// if the task has no deadline.
func (t *Task) Deadline() time.Time {
	if t.Paused != nil || t.ResumeFor > 0 || t.Held() {
		return time.Time{}
	}
	return t.lastDeadline()
}

func (t *Task) lastDeadline() time.Time {
	if total := t.Spec.Timeouts.Total; total > 0 && t.MovedDeadline.IsZero() {
		return t.SubmittedAt.Add(total + t.Hold.Lasted)
	}
	return t.MovedDeadline
}

// Overdue reports whether the task has a deadline that has passed at the given time.
func (t *Task) Overdue(at time.Time) bool {
	deadline := t.Deadline()
	return !deadline.IsZero() && !at.Before(deadline)
}

// Live returns the attempt that has or may have a container, or nil.
func (t *Task) Live() *Attempt {
	if t.State == Pending || t.State == Finished || len(t.Attempts) == 0 {
		return nil
	}
	return &t.Attempts[len(t.Attempts)-1]
}

// IsLive reports whether the attempt with a number is the one that Live returns.
func (t *Task) IsLive(number int) bool { return t.Live() != nil && t.LastAttempt() == number }

// Failed reports whether the task has finished, and has neither succeeded nor been cancelled.
func (t *Task) Failed() bool {
	return t.Result != nil && !t.Result.Succeeded() && t.Result.Outcome != Cancelled
}

// Attempt is one run of a task on one node.
type Attempt struct {
	Number  int
	Node    NodeID
	Zone    string
	Epoch   uint64
	Outcome Outcome // empty until it has ended
	Reason  string
	// PlacedAt and EndedAt use the leader's wall clock. StartedAt uses the agent's; it is
	// zero until the program is known to run.
	PlacedAt, StartedAt, EndedAt time.Time
	// ExitCode, if HasExit, is the exit code of a program that failed and is run again.
	// The result of the last attempt is in the task's Result.
	ExitCode int
	HasExit  bool
	// RetryAt is when the next attempt may be placed, by the leader's wall clock. It is
	// zero if that is at once or there is none.
	RetryAt time.Time
	// PassedOn means that the program never started, and that the task was queued for another node. That costs no retry.
	PassedOn bool
	// SourceFailed means that PassedOn is set because the image's registry or the object store was failing
	// (BlameSource). It is recorded only in log version 10 and later.
	SourceFailed bool
	// Output is set if the program has run, its agent has reported its end, and the task was queued again. It is recorded
	// only in log version 10 and later.
	Output *AttemptOutput
}

// AttemptID returns the ID of this attempt of the given task.
func (a *Attempt) AttemptID(id ID) AttemptID {
	return AttemptID{Task: id, Attempt: a.Number, Epoch: a.Epoch}
}

// Result is the final result of a task, or the result of one attempt.
type Result struct {
	Outcome  Outcome
	ExitCode int  // valid if HasExit
	HasExit  bool // the program ended by itself or by a signal, and its exit code is known
	// ArgsDropped means that the image's ENTRYPOINT has the shell form, which does not pass on the task's command.
	ArgsDropped bool
	// StopExitCode is the exit code of a program that ended after its stop signal and before
	// it was killed. HasExit is false then: such a program did not finish its work.
	StopExitCode *int
	// Exceeded is the limit at which the program was killed, if the outcome does not say so:
	// ExceededDisk, or empty.
	Exceeded string
	Signal   string // name of the signal that ended it, or empty
	Reason   string // one sentence for people, empty for a normal exit
	// ImageDigest is the image that ran, "sha256:...", or empty if none was resolved.
	ImageDigest string
	// ImageUser is the user that the image names, if the task names none.
	ImageUser      string
	Stdout, Stderr Stream
	// NotStored says why a part of the output is only on an agent, although the cluster has an
	// object store.
	NotStored string
	// Node ran the attempt. OutputAddr is where an agent serves the output that is neither in
	// Head nor in the object store; it is empty if there is none. OutputNode is the node at that
	// address: empty for Node, another one after the output was moved.
	Node       NodeID
	OutputAddr string
	OutputNode NodeID
	Attempt    int
	Outputs    *Outputs // nil: none were requested, or the program never ran
	Usage      Usage    // zero: unknown, or the program never ran
	// RefusedHosts has at most MaxRefusedHosts elements, the most recent one last.
	RefusedHosts []RefusedHost
	// Blame is set only in the report of an agent.
	Blame Blame
}

// ExceededDisk means that the program wrote more into its container's files than it may, or than its node
// has space for. It is not an Outcome, because clients of released versions know only the existing ones.
const ExceededDisk = "disk"

// Usage is what a program and its children have used. A number that the machine's kernel
// does not provide is 0.
type Usage struct {
	CPU         time.Duration
	MemoryPeak  int64 // bytes, with cached files
	OOMKills    int64 // processes that were killed because memory ran out
	PidsRefused int64 // processes and threads that were refused at the limit of Resources.Pids
}

// Submitter returns the API key that submitted the task.
func (t *Task) Submitter() string { return cmp.Or(t.SubmittedBy, t.Owner) }

// Succeeded reports whether the program exited with 0.
func (r *Result) Succeeded() bool { return r.Outcome == Exited && r.HasExit && r.ExitCode == 0 }

// Holder returns the node that stores the output at OutputAddr.
func (r *Result) Holder() NodeID { return cmp.Or(r.OutputNode, r.Node) }

// HeadBytes is how much of each stream is in the replicated state.
const HeadBytes = 8 << 10

// TailBytes is how much of the end of a truncated stream is in the replicated state.
const TailBytes = 4 << 10

// Stream is the replicated state of one output stream.
type Stream struct {
	Head      []byte   // the first HeadBytes of the kept bytes
	Bytes     int64    // how many the program wrote
	Kept      int64    // how many of them are kept: min(Bytes, max_output)
	SHA256    [32]byte // of the kept bytes
	Truncated bool     // Kept < Bytes
	// Tail is the end of a truncated stream, at most TailBytes. It does not overlap the kept
	// bytes, and is empty if the end was lost.
	Tail []byte
	// Stored is the name under which the object store has the kept bytes, or empty.
	Stored string
}

// Timings holds the durations of a task's steps. Each is measured with one clock.
type Timings struct {
	Accepted  time.Duration // receiving node: request read until proposed
	Committed time.Duration // receiving node: proposed until committed
	Queued    time.Duration // leader: accepted, or back in the queue, until a node was chosen
	Placed    time.Duration // leader: chosen until committed
	Assigned  time.Duration // leader: committed until sent to the agent
	Image     time.Duration // agent: credentials check, resolution and pull
	Create    time.Duration // agent: container created
	Start     time.Duration // agent: start requested until the program runs
	Run       time.Duration // agent: the program
	Output    time.Duration // agent: program's end until all output and files were kept
	Reported  time.Duration // agent: last byte until the result was sent
	// LeaderTotal is the leader's time from accepting the task to receiving its result.
	// The part that the other durations do not cover is transfer.
	LeaderTotal time.Duration
	// Warm is "hit" if a warm container was used, otherwise the reason why not. It is
	// empty if the node starts no warm containers.
	Warm string
}

// Ending reports whether the task has finished, or is being stopped.
func (t *Task) Ending() bool { return t.State == Finished || t.StopAs != "" }
