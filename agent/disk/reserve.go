package disk

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"ecs/internal/task"
)

// Kind says what a reservation is for.
type Kind int

// These are the kinds of reservations.
const (
	// Download reserves space for an image, on the disk that holds the containers. The Manager can revoke a Download.
	Download Kind = iota
	// Input reserves space for the files that a caller sends for a task.
	Input
	// SaveCopy reserves space for the temporary copy of a sandbox's files that is made while the sandbox is saved. A
	// save also works without the copy. So if the space is not free, the Manager refuses the request at once, instead
	// of freeing space for it. The Manager can revoke a SaveCopy.
	SaveCopy
)

var (
	// ErrNoSpace means that the disk has no space for a reservation.
	ErrNoSpace = errors.New("the node's disk has too little free space or too few free inodes for it")
	// ErrTryElsewhere means that the request gave up after a short wait for space, because its task can run on another
	// node instead. A request with LastResort set would have waited longer, and might have succeeded. ErrTryElsewhere
	// wraps ErrNoSpace.
	ErrTryElsewhere = fmt.Errorf("%w", ErrNoSpace)

	errStopped = errors.New("the agent is stopping")
)

// Overflow is the error passed to Request.Revoke when a download must stop because the disk has filled up.
type Overflow struct {
	Resource Resource // Resource says whether bytes or inodes have run out.
	Shared   bool     // Shared is true if other downloads were running at the same time.
}

// Error implements error.
func (*Overflow) Error() string { return "the disk has filled up during the download" }

// Request asks for disk space.
type Request struct {
	Kind  Kind
	Dir   string // Dir is the existing directory to which an Input or a SaveCopy is written.
	Owner string
	Task  task.ID // Task is the task that needs the space. It is empty if no task waits for the space.
	Need  Amount  // Need is how much the requester is going to write.

	// LastResort says that the task cannot go to another node. The request then waits for as long as there is a chance
	// that space will be freed. The Manager may even evict tasks for it, if their owner uses more of the disk than the
	// requester does.
	LastResort bool
	// Overflowed says that an earlier try of this download was cancelled because the disk filled up. Need is then
	// probably too low.
	Overflowed bool
	// Revoke is called when the Manager takes the reserved space back, so that the writing has to stop. It must not
	// block. Only two kinds of reservation can be revoked:
	//
	//   - Download: the holder must then call Reservation.Abort.
	//   - SaveCopy: the holder must then delete its copy of the sandbox's files, and call Reservation.Release.
	Revoke func(why error)
}

// Reservation is permission to write to a disk. Its holder must end it with Release or Abort. Only one goroutine at a
// time may call Resize.
type Reservation struct {
	// Available is the largest amount that a download could have reserved at the time when Reserve returned.
	Available Amount

	manager *Manager
	state   ReservationState // Only the goroutine of Manager.Run may use state.
	ended   bool             // Only the goroutine of Manager.Run may use ended.
	// answer delivers the grant or refusal to Resize. Each call of Resize makes a new channel with a buffer of one.
	answer chan error
}

// Reserve waits until the disk has the requested space, and reserves that space. It fails with ErrNoSpace, with
// ErrTryElsewhere, or with the cause of ctx if ctx ends. Every request is granted if the Manager is nil or cannot
// measure the disk.
func (m *Manager) Reserve(ctx context.Context, q Request) (*Reservation, error) {
	r := &Reservation{manager: m, state: ReservationState{Request: q}}
	if err := r.Resize(ctx, q.Need); err != nil {
		r.Release()
		return nil, err
	}
	return r, nil
}

// Resize changes the size of the reservation. The argument need is how much the caller still expects to write. Resize
// returns the same errors as Reserve, or the reason for the revocation if the reservation is revoked during the call.
// After any error, the caller must stop writing.
//
// A running download keeps writing while Resize waits for space, so a long wait could fill the disk. For a running
// download, Resize therefore waits only while unused images are being removed. It then fails if too little space is
// free.
func (r *Reservation) Resize(ctx context.Context, need Amount) error {
	if r.manager == nil {
		return nil
	}
	answer := make(chan error, 1)
	err := r.manager.do(ctx, func(l *loop) {
		r.answer = answer
		l.reservations.ask(r, need)
		l.decide()
	})
	if err != nil {
		return err
	}
	select {
	case err := <-answer:
		return err
	case <-r.manager.stopped:
		return errStopped
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Release ends a reservation. A download that may have left partial layers on the disk must call Abort instead.
func (r *Reservation) Release() { r.end(false) }

// Abort ends the reservation of a failed download, and tells the Manager that partial layers may be left on the disk.
func (r *Reservation) Abort() { r.end(true) }

func (r *Reservation) end(leftPartial bool) {
	if r.manager == nil {
		return
	}
	// This call fails only if the manager has stopped, and then no reservation matters any more.
	_ = r.manager.do(context.Background(), func(l *loop) {
		l.reservations.remove(r)
		if r.state.Kind == Download && r.state.granted() {
			l.cleaner.downloadEnded(leftPartial)
		}
		l.decideSoon()
	})
}

// NextPiece returns how many more bytes to reserve for a growing file whose final size is unknown. size is the file's
// current size.
func NextPiece(size int64) int64 {
	const smallest, largest = 256 << 10, 64 << 20
	return min(max(size/8, smallest), largest)
}

// reservations lists the reservations that have not ended, in the order of their arrival.
type reservations []*Reservation

func (all *reservations) ask(r *Reservation, need Amount) {
	if r.ended || r.state.revoked() {
		r.answer <- ErrNoSpace
		return
	}
	if !slices.Contains(*all, r) {
		*all = append(*all, r)
	}
	r.state.Need = need
	r.state.WaitingSince = time.Now()
}

func (all *reservations) remove(r *Reservation) {
	r.ended = true
	*all = slices.DeleteFunc(*all, func(other *Reservation) bool { return other == r })
}

// respond sends a grant or a refusal to the call of Resize that waits for it, if there is one. err is nil for a grant.
func (r *Reservation) respond(err error) {
	if r.state.waiting() {
		r.state.recordAnswer(err, time.Now())
		r.answer <- err
	}
}

func (r *Reservation) revoke(why error) {
	r.state.RevokedAt = time.Now()
	r.state.Revoke(why)
	r.respond(why)
}
