package task

import (
	"crypto/sha256"
	"iter"
	"slices"
	"time"
)

// EarlierTailBytes is how much of the end of an earlier attempt's truncated stream is in the replicated state.
const EarlierTailBytes = 512

// AttemptOutput describes the output of an attempt after which the task was queued again. Unlike a Result, it has none
// of the kept bytes, because the memory of the control nodes would otherwise grow with each failure. Even a short stream
// is therefore on an agent or in the object store.
type AttemptOutput struct {
	Stdout, Stderr Stream
	// OutputAddr and OutputNode are as in Result.
	OutputAddr string
	OutputNode NodeID
}

// AsEarlier returns what a task keeps of a result if another attempt follows.
func (r *Result) AsEarlier() *AttemptOutput {
	o := &AttemptOutput{Stdout: r.Stdout.withoutHead(), Stderr: r.Stderr.withoutHead()}
	if o.OnlyOnAgent() {
		o.OutputAddr, o.OutputNode = r.OutputAddr, r.OutputNode
	}
	return o
}

// OnlyOnAgent reports whether a stream would be lost with the agent that has it.
func (o *AttemptOutput) OnlyOnAgent() bool { return o.Stdout.onlyOnAgent() || o.Stderr.onlyOnAgent() }

func (s Stream) withoutHead() Stream {
	if s.Bytes == 0 {
		return Stream{}
	}
	s.Head = nil
	s.Tail = slices.Clone(s.Tail[max(0, len(s.Tail)-EarlierTailBytes):])
	return s
}

// withHash adds the hash that the record of an empty stream leaves out.
func (s Stream) withHash() Stream {
	if s.Kept == 0 {
		s.SHA256 = sha256.Sum256(nil)
	}
	return s
}

// OutputOf returns a finished task whose Result has the output of the attempt with a number, or nil if the task has no
// record of that output. For an earlier attempt it is a copy that ends with that attempt. So the code that reads, moves
// and stores output needs no case for earlier attempts. Such a copy must not be put into the state. t may be nil.
func (t *Task) OutputOf(number int) *Task {
	if t == nil {
		return nil
	}
	a := t.Attempt(number)
	if a == nil || a.Output == nil {
		if t.Result != nil && t.Result.Attempt == number {
			return t
		}
		return nil
	}
	then := *t
	then.State, then.FinishedAt = Finished, a.EndedAt
	then.Attempts = t.Attempts[:len(t.Attempts)-(t.LastAttempt()-number)]
	then.Result = &Result{
		Outcome: a.Outcome, Reason: a.Reason, ExitCode: a.ExitCode, HasExit: a.HasExit, Attempt: number, Node: a.Node,
		Stdout: a.Output.Stdout.withHash(), Stderr: a.Output.Stderr.withHash(),
		OutputAddr: a.Output.OutputAddr, OutputNode: a.Output.OutputNode,
	}
	return &then
}

// AllOutput iterates over the results of OutputOf: first the task itself if it has finished, and then its earlier attempts.
func (t *Task) AllOutput() iter.Seq[*Task] {
	return func(yield func(*Task) bool) {
		if t.Result != nil && !yield(t) {
			return
		}
		for i := range slices.Backward(t.Attempts) {
			if a := &t.Attempts[i]; a.Output != nil && !yield(t.OutputOf(a.Number)) {
				return
			}
		}
	}
}

// IsEarlier reports whether a result of OutputOf describes an attempt after which the task was queued again.
func (t *Task) IsEarlier() bool {
	a := t.Attempt(t.Result.Attempt)
	return a != nil && a.Output != nil
}

// MayRetry reports whether another attempt may follow one with that result, as far as the agent can know. In an assignment,
// ProgramRetries is the number of retries that are left.
func (s *Spec) MayRetry(r *Result) bool {
	if r.Outcome.Infrastructure() {
		return s.Delivery != AtMostOnce
	}
	return s.ProgramRetries > 0 && (s.ProgramFailed(r) || s.FailsByKill(r))
}

// RetriesWithin returns how long the retries of a task can take if each uses up its time limits. The result is at most MaxRetention.
func (s *Spec) RetriesWithin() time.Duration {
	limits := s.Timeouts
	if limits.Total > 0 {
		return min(limits.Total, MaxRetention)
	}
	pause := max(longestPause, s.RetryBackoff) * 3 / 2
	each := min(pause+limits.Queue+limits.Pull+limits.Run, MaxRetention)
	return min(time.Duration(s.ProgramRetries+s.InfrastructureRetries)*each, MaxRetention)
}
