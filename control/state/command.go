package state

import (
	"time"

	"ecs/internal/task"
)

// Command is one change to the replicated state. The set is closed: ToWire and FromWire
// know every kind. A command contains no time: ToWire adds the proposer's time, and Apply
// uses that and no clock.
//
// Every command may be applied twice: the second time it changes nothing or is refused.
// Only those that depend on the time, such as MoveDeadline, can have another effect then.
type Command interface {
	// apply decides on the command and makes the change. It reads only its receiver and
	// c.
	apply(c *change) Outcome
}

// Submit accepts a task. Seq, State and the times are set by Apply. From log version 7 on,
// Apply refuses a new task that the ceilings of its owner forbid.
//
// Node, if set, is where the first attempt is to run, and Epoch is that node's epoch at
// the time of the placement. Apply checks both as it checks a Decision: if they are no
// longer valid, the task is accepted and waits in the queue.
type Submit struct {
	Task  *task.Task
	Node  task.NodeID
	Epoch uint64
	// Quota is how many tasks the owner may have waiting; the owner's waiting tasks may
	// also use at most half of Limits.MaxPendingBytes. 0: neither is checked.
	Quota int
}

// Register gives a node a new lease epoch. Running names the attempts that the agent
// still runs. All its other attempts have ended.
type Register struct {
	Node    task.Node
	Running []task.AttemptID
}

// Place starts the next attempts of pending tasks.
type Place struct {
	Decisions []Decision
}

// Decision is one placement. It was made on a snapshot, and Apply checks it again.
type Decision struct {
	Task    task.ID
	Attempt int // number of the attempt that it starts
	Node    task.NodeID
	Epoch   uint64        // the node's epoch at the time of the decision
	Queued  time.Duration // for the task's timings
}

// Progress reports that an attempt's program has started.
type Progress struct {
	AttemptID task.AttemptID
	Node      task.NodeID // the reporting node, which must be the attempt's own; empty: not checked
	StartedAt time.Time   // the agent's clock
	// Disproves has the numbers of attempts that were passed on, and whose nodes are set aside because of this start.
	Disproves []int32
}

// Finish reports how an attempt ended.
type Finish struct {
	AttemptID task.AttemptID
	Node      task.NodeID // the reporting node, which must be the attempt's own; empty: not checked
	Result    task.Result
	Timings   task.Timings // the agent's and the leader's parts
	// StartedAt is when the program started, by the agent's clock; zero if it never did.
	// A short program can end before its Progress is reported.
	StartedAt time.Time
	Disproves []int32 // as in Progress
	// PassOn queues a task whose program has not started for another node.
	PassOn bool
}

// Stop asks for an unfinished task to end with the given outcome (Cancelled or
// DeadlineExceeded). A pending task ends at once. DeadlineExceeded has no effect on a task
// whose deadline was moved and has not passed.
type Stop struct {
	Task    task.ID
	Outcome task.Outcome
	Reason  string // for people; empty: a default for the outcome
	Owner   string // the API key that asks; empty: the service or an operator
	// Grace is how long the program may run after its stop signal; see task.Task.StopGrace.
	// A later Stop can shorten it.
	Grace time.Duration
	// Missed means that the time limit passed while no leader was working. A paused sandbox is then kept for its
	// Timeouts.Paused again, and a running one with saved files is paused.
	Missed bool
}

// LoseNode ends a node's epoch, and every attempt on it whose lease is not longer than
// Lease. Left means that the agent left the cluster and has ended all its attempts.
type LoseNode struct {
	Node  task.NodeID
	Epoch uint64
	Left  bool
	Lease time.Duration
}

// LoseAttempt ends an attempt whose lease has expired. It is for attempts with a lease
// longer than their node's, which LoseNode leaves running.
type LoseAttempt struct {
	AttemptID task.AttemptID
	Reason    string
}

// SetNode sets whether a node is drained (by an operator) and why it is unfit (by its
// agent); nil changes nothing. Epoch is checked for what the agent sets. Setting Drain to false also clears
// Node.SetAside.
type SetNode struct {
	// Description has the attributes, version, engine and capacity of an agent that has restarted and kept
	// its registration.
	Description *task.Node

	Node  task.NodeID
	Drain *bool
	Unfit *string
	Epoch uint64
	// ExpireSetAside drops the records of Node.SetAside whose time is over.
	ExpireSetAside bool
}

// Expire ends pending tasks whose queue limit has passed. With Held it ends tasks that
// are held back because they may still run after a recovery (see Snapshot.Uncertain):
// those whose queue limit has passed, and at-most-once tasks, which are never placed
// again.
type Expire struct {
	Tasks []task.ID
	Held  bool
	// Outage, if it is not empty, means that the tasks have waited in vain for the source of their image. They end as
	// task.ImageUnavailable, with this reason.
	Outage string
}

// Forget removes finished tasks and their idempotency keys.
type Forget struct {
	Tasks []task.ID
	Early bool // they go before their retention ends, to make room; see Usage.DeletedEarly
}

// Prewarm is a prewarm request: it asks for Count warm containers over the whole cluster,
// and replaces its owner's request for the same image. Count 0 removes it. Spec is that
// of a task that sets nothing but the image.
type Prewarm struct {
	Spec  task.Spec
	Count int
	Owner string // the API key whose permission to use the image is checked
	// SubmittedBy is as in a task.
	SubmittedBy string
}

// Resume puts tasks whose backoff is over back into the queue.
//
// A task in Tasks resumes if its RetryAt has passed by the leader's wall clock. A task in
// Waited resumes regardless of RetryAt, which may come from an earlier leader whose clock was
// hours ahead: the current leader has measured the wait itself. Such a task resumes only if it
// has had no further attempt in the meantime.
type Resume struct {
	Tasks  []task.ID
	Waited []Waited
}

// Waited is a task that has waited for its full backoff after an attempt.
type Waited struct {
	Task    task.ID
	Attempt int
}

// Found sets the cluster's identity. Only the first Found has an effect. Two clusters may
// have the same name and even the same certificate authority; their identities differ.
type Found struct {
	Cluster string
}

// ForgetNodes removes nodes that are lost or have left, have no live attempts, and have
// not registered since.
type ForgetNodes struct {
	Nodes []GoneNode
}

// GoneNode is a node and the epoch of its last registration.
type GoneNode struct {
	Node  task.NodeID
	Epoch uint64
}

// Outcome is the result of applying one command. It is the same on every replica.
type Outcome struct {
	Index uint64 // of the log entry with the command
	// Task is the task after Submit, Progress, Finish, Stop, MoveDeadline, SetHosts and LoseAttempt. It is
	// also set after a refusal, if the task is known.
	Task    *task.Task
	Existed bool       // no effect: it was applied before; Submit: the task exists
	Node    *task.Node // after Register, LoseNode and SetNode
	Placed  []task.ID  // Place: the tasks whose decisions were accepted
	// Forget lists the attempts of Register.Running that are no longer live. The agent
	// ends them without a report.
	Forget []task.AttemptID
	Lost   []task.AttemptID // attempts that ended because their node is lost
	Ended  []task.ID        // Expire, Forget, Resume and MoveOutputs: the tasks that were changed
	// Err is why the command was refused, always a *task.Error, or nil.
	Err error
	// Committed is the time from the proposal until the command was applied. It is set
	// only on the replica that proposed it.
	Committed time.Duration
}

func refuse(code task.Code, message string) Outcome {
	return Outcome{Err: &task.Error{Code: code, Message: message}}
}
