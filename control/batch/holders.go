package batch

import (
	"sync"

	"golang.org/x/sync/errgroup"

	"ecs/internal/task"
)

// askedAtOnce is how many calls to agents one request makes at the same time.
const askedAtOnce = 16

// holders makes calls to the agents that hold the output of many items. An agent that has failed
// once is not asked again, because each further call could take seconds.
type holders struct {
	calls  errgroup.Group
	failed sync.Map // the keys are the IDs of nodes
}

func newHolders() *holders {
	h := new(holders)
	h.calls.SetLimit(askedAtOnce)
	return h
}

// ask begins a call about a finished task. It blocks while too many are in progress.
func (h *holders) ask(t *task.Task, call func() error) {
	h.calls.Go(func() error {
		if _, failed := h.failed.Load(t.Result.Holder()); !failed && call() != nil {
			h.failed.Store(t.Result.Holder(), true)
		}
		return nil
	})
}

// wait returns when all calls have ended.
func (h *holders) wait() { _ = h.calls.Wait() } // they return no errors
