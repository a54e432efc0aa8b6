package replica

import (
	"context"

	"ecs/control/state"
)

// Propose commits cmd and returns the outcome of applying it, which may be a refusal
// (Outcome.Err). Commands proposed at the same time share an entry of the log, and are
// stamped with the time at which the entry is made.
//
// After ErrNotLeader and ErrTooBig nothing was written. After ErrUnknown the command may
// have been written, or may still be. If ctx ends, only the wait ends.
func (n *Node) Propose(ctx context.Context, cmd state.Command) (state.Outcome, error) {
	p, err := n.enqueue(ctx, cmd)
	if err != nil {
		return state.Outcome{}, err
	}
	return n.proposer.await(ctx, p)
}

// Proposed is the result of one command of ProposeAll, as from Propose.
type Proposed struct {
	state.Outcome
	Err error
}

// ProposeAll is Propose for commands that do not depend on each other. It returns when
// all results are known, in the order of the commands.
func (n *Node) ProposeAll(ctx context.Context, commands []state.Command) []Proposed {
	waiting := make([]*proposal, len(commands))
	results := make([]Proposed, len(commands))
	for i, cmd := range commands {
		waiting[i], results[i].Err = n.enqueue(ctx, cmd)
	}
	for i, p := range waiting {
		if p != nil {
			results[i].Outcome, results[i].Err = n.proposer.await(ctx, p)
		}
	}
	return results
}

func (n *Node) enqueue(ctx context.Context, cmd state.Command) (*proposal, error) {
	if _, leading, _ := n.Leadership(); !leading {
		return nil, ErrNotLeader
	}
	return n.proposer.enqueue(ctx, cmd)
}
