package state

import (
	"slices"

	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

// MoveOutputs records that other nodes now hold the output of ended attempts. Nothing
// else in the results changes.
type MoveOutputs struct {
	Moves []MovedOutput
}

// MovedOutput is the output of one result that moved from From, at FromAddr, to To. It is
// ignored if the output is recorded elsewhere by now, or if To does not accept tasks: a
// node that leaves would lose it.
type MovedOutput struct {
	Task     task.ID
	Attempt  int // of the result
	From     task.NodeID
	FromAddr string
	To       task.NodeID
}

func (cmd MoveOutputs) apply(c *change) Outcome {
	var out Outcome
	for _, m := range cmd.Moves {
		t, to := c.task(m.Task), c.node(m.To)
		held := t.OutputOf(m.Attempt)
		if held == nil || !heldAt(held.Result, m) || to == nil || to.OutputAddr == "" || !to.AcceptsTasks() {
			continue
		}
		result := *held.Result
		result.OutputNode, result.OutputAddr = to.ID, to.OutputAddr
		c.put(t, withOutput(t, &result))
		out.Ended = append(out.Ended, t.ID)
	}
	return out
}

// heldAt reports whether the result's output is where the move expects it.
func heldAt(r *task.Result, m MovedOutput) bool {
	return r.Holder() == m.From && r.OutputAddr != "" && r.OutputAddr == m.FromAddr
}

// withOutput returns a copy of a task that has a changed Result of task.Task.OutputOf.
func withOutput(t *task.Task, r *task.Result) *task.Task {
	next := *t
	if a := t.Attempt(r.Attempt); a == nil || a.Output == nil {
		next.Result = r
		return &next
	}
	next.Attempts = slices.Clone(t.Attempts)
	next.Attempt(r.Attempt).Output = r.AsEarlier()
	return &next
}

// isSpooled reports whether an agent holds output of a task's result or of an earlier attempt.
func isSpooled(t *task.Task) bool {
	return t.Result != nil && t.Result.OutputAddr != "" ||
		slices.ContainsFunc(t.Attempts, func(a task.Attempt) bool { return a.Output != nil && a.Output.OutputAddr != "" })
}

func fromMoveOutputs(c MoveOutputs) *ecsv1.MoveOutputs {
	m := &ecsv1.MoveOutputs{}
	for _, o := range c.Moves {
		m.Moves = append(m.Moves, &ecsv1.MovedOutput{Task: string(o.Task), Attempt: int32(o.Attempt),
			From: string(o.From), FromAddr: o.FromAddr, To: string(o.To)})
	}
	return m
}

func toMoveOutputs(m *ecsv1.MoveOutputs) MoveOutputs {
	var c MoveOutputs
	for _, o := range m.GetMoves() {
		c.Moves = append(c.Moves, MovedOutput{Task: task.ID(o.GetTask()), Attempt: int(o.GetAttempt()),
			From: task.NodeID(o.GetFrom()), FromAddr: o.GetFromAddr(), To: task.NodeID(o.GetTo())})
	}
	return c
}
