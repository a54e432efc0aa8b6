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

// The kinds of reservations.
const (
	// Download is for an image, on the disk of the containers. It can be revoked.
	Download Kind = iota
	// Input is for the files that a caller sends for a task, on the disk of the agent's data.
	Input
	// Copy is for the temporary copy of a sandbox's files during a save, on the disk of the agent's data. It never
	// waits, nothing gives way to it, and it can be revoked.
	Copy
)

var (
	// ErrNoSpace means that the disk has no space for a reservation.
	ErrNoSpace = errors.New("the node's disk has too little free space or too few free inodes for it")
	// ErrTryElsewhere is ErrNoSpace for a request without LastResort. With LastResort, the request might have succeeded.
	ErrTryElsewhere = fmt.Errorf("%w", ErrNoSpace)

	errStopped = errors.New("the agent is stopping")
)

// Overflow is the error with which a download is revoked, because the disk has filled up while it ran.
type Overflow struct {
	Resource Resource // what has run out
	Shared   bool     // other downloads were running too
}

// Error implements error.
func (*Overflow) Error() string { return "the disk has filled up during the download" }

// Request asks for disk space.
type Request struct {
	Kind  Kind
	Owner string
	Task  task.ID // empty if no task waits for the space
	Need  Amount  // what the holder is going to write

	// LastResort says that the task cannot go to another node. The request then waits as long as there is hope, and
	// the tasks of an owner who holds more may be ended for it.
	LastResort bool
	// Overflowed says that this download has been revoked before, so Need is probably too low.
	Overflowed bool
	// Revoke is called if a Download or a Copy has to stop. It must not block. The holder then deletes what it has
	// written, and ends the reservation.
	Revoke func(why error)
}

// Reservation is permission to write to a disk. Its holder must end it with Release or Abort. Only one goroutine at a
// time may call Resize.
type Reservation struct {
	// Available is how much the holder could have reserved at most when Reserve returned.
	Available Amount

	manager *Manager
	claim   Claim      // belongs to the goroutine of Manager.Run
	ended   bool       // belongs to the goroutine of Manager.Run
	answer  chan error // has one slot, and is replaced for each question
}

// Reserve waits until the disk has the requested space. It fails with ErrNoSpace, ErrTryElsewhere or the cause of
// ctx. A nil Manager grants everything, and so does one that cannot measure the disk.
func (m *Manager) Reserve(ctx context.Context, q Request) (*Reservation, error) {
	r := &Reservation{manager: m, claim: Claim{Request: q}}
	if err := r.Resize(ctx, q.Need); err != nil {
		r.Release()
		return nil, err
	}
	return r, nil
}

// Resize changes how much the holder is still going to write. It fails like Reserve, or with the error of a
// revocation. After an error, the holder must stop writing. A Download waits only for the removal of unused images.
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

// Release ends a reservation whose holder has left nothing useless on the disk.
func (r *Reservation) Release() { r.end(false) }

// Abort ends the reservation of a download that has failed, and may have left partial layers.
func (r *Reservation) Abort() { r.end(true) }

func (r *Reservation) end(leftPartial bool) {
	if r.manager == nil {
		return
	}
	// This call fails only if the manager has stopped, and then no reservation matters any more.
	_ = r.manager.do(context.Background(), func(l *loop) {
		l.reservations.remove(r)
		if r.claim.Kind == Download && r.claim.granted() {
			l.cleaner.downloadEnded(leftPartial)
		}
		l.decideSoon()
	})
}

// NextPiece returns how many further bytes a file of unknown size should reserve at once, if it has this size now.
func NextPiece(size int64) int64 {
	const smallest, largest = 256 << 10, 64 << 20
	return min(max(size/8, smallest), largest)
}

// reservations has the reservations that have not ended, in the order of their arrival.
type reservations []*Reservation

func (all *reservations) ask(r *Reservation, need Amount) {
	if r.ended || r.claim.revoked() {
		r.answer <- ErrNoSpace
		return
	}
	if !slices.Contains(*all, r) {
		*all = append(*all, r)
	}
	r.claim.Need = need
	r.claim.WaitingSince = time.Now()
}

func (all *reservations) remove(r *Reservation) {
	r.ended = true
	*all = slices.DeleteFunc(*all, func(other *Reservation) bool { return other == r })
}

// respond passes a decision to the holder, if the holder waits for one. err is nil for a grant.
func (r *Reservation) respond(err error) {
	if r.claim.waiting() {
		r.claim.recordAnswer(err, time.Now())
		r.answer <- err
	}
}

func (r *Reservation) revoke(why error) {
	r.claim.RevokedAt = time.Now()
	r.claim.Revoke(why)
	r.respond(why)
}
