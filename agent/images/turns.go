package images

import (
	"context"

	"ecs/internal/shares"
)

// manyOwners is how many owners can run their maximum number of pulls at the same time.
const manyOwners = 4

// turns limits how many pulls run at once, in total and for each owner. The limit for each owner
// keeps one owner's slow registry from delaying the others.
type turns struct{ owners, all *shares.Turns }

func newTurns(each int) *turns {
	return &turns{owners: shares.NewTurns(each), all: shares.NewTurns(each * manyOwners)}
}

// take waits for the owner's turn, or returns the error of ctx. Call end after the pull.
func (t *turns) take(ctx context.Context, owner string) (end func(), err error) {
	leaveOwn, err := t.owners.Await(ctx, owner)
	if err != nil {
		return nil, ctx.Err()
	}
	leaveAll, err := t.all.Await(ctx, "")
	if err != nil {
		leaveOwn()
		return nil, ctx.Err()
	}
	return func() { leaveAll(); leaveOwn() }, nil
}
