package process

import (
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"ecs/internal/sandbox"
)

const (
	// maxStarting is how many second stages run at once. Each has several threads, which count as
	// processes of the task.
	maxStarting = 2
	// openLoan is how many processes are borrowed while the task runs on, for at most loanTime. That is enough
	// for a shell and a pipeline, but the task's other processes may take them.
	openLoan = 32
	loanTime = 10 * time.Second
	// The larger loans are taken only while the task's other processes are stopped. So only commands can use
	// up commandLoan, and nothing of the task can use up fileLoan.
	commandLoan, fileLoan = 64, 224
)

// ErrStarved is the refusal for a process that could not be started, or that ended without a word.
var ErrStarved = sandbox.Refuse(sandbox.TooMany, "no process could be started in the container, which has probably reached its limit of processes or memory: "+
	"end some with `ecsctl top TASK --kill PID` or `--kill all`, or with your client's calls that list and kill processes, which work in this state too")

// Lender raises the container's limits.
type Lender interface {
	// Borrow returns when the container may exceed its limit by that many processes, and has some free memory.
	// Loans do not add up. If the node refuses, the limits stay. repay must be called once.
	Borrow(pids uint8) (repay func())
}

// room makes room for a new process in a container that may have used up its limits.
type room struct {
	lender   Lender
	starting chan struct{}
	stopping sync.RWMutex // held for writing while the task's processes are stopped, and for reading by other starts
}

// find calls start until it no longer fails with ErrStarved, each time with a stronger remedy.
func (r *room) find(lastLoan uint8, start func() (*Process, error)) (*Process, error) {
	r.starting <- struct{}{}
	defer func() { <-r.starting }()
	r.stopping.RLock()
	p, err := start()
	if err == ErrStarved {
		p, err = r.withLoan(start)
	}
	r.stopping.RUnlock()
	if err == ErrStarved {
		p, err = r.withOthersStopped(lastLoan, start)
	}
	return p, err
}

func (r *room) withLoan(start func() (*Process, error)) (*Process, error) {
	repay := r.lender.Borrow(openLoan)
	p, err := start()
	if err != nil {
		repay()
		return nil, err
	}
	go func() {
		defer repay()
		select {
		case <-p.Ended:
		case <-time.After(loanTime):
		}
	}()
	return p, nil
}

// withOthersStopped is for a task that takes every process that becomes available.
func (r *room) withOthersStopped(loan uint8, start func() (*Process, error)) (*Process, error) {
	r.stopping.Lock()
	defer r.stopping.Unlock()
	_ = unix.Kill(sandbox.AllProcesses, unix.SIGSTOP) // fails only if there is no process
	defer unix.Kill(sandbox.AllProcesses, unix.SIGCONT)
	repay := r.lender.Borrow(loan)
	defer repay()
	return start()
}
