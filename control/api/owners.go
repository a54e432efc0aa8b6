package api

import (
	"cmp"
	"fmt"
	"net/http"

	"ecs/control/history"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/proto/api"
)

// allOwners selects the tasks of all keys.
const allOwners = history.AllOwners

// listedOwner returns whose tasks or batches a list shows, given the parameter ?owner.
func listedOwner(r *http.Request, owner, what string) (string, error) {
	own := exchangeOf(r).owner
	if owner != "" && owner != own && !isOperator(r) {
		return "", refusal(api.CodeForbidden, fmt.Sprintf("listing the %s of other keys needs the role %s", what, access.Operate))
	}
	return cmp.Or(owner, own), nil
}

// selection says whose tasks, batches or webhooks a request is about.
type selection struct {
	owner string // may be allOwners
	key   string // only what this key of the owner, a team, has submitted; empty: everything
}

// selectionOf is listedOwner, but also accepts one key of a team.
func selectionOf(r *http.Request, sn *state.Snapshot, name, what string) (s selection, err error) {
	if k := sn.Key(name); k != nil && k.Team != "" {
		name, s.key = k.Owner(), k.ID
	}
	s.owner, err = listedOwner(r, name, what)
	return s, err
}

func (s selection) has(owner, submittedBy string) bool {
	return (s.owner == allOwners || s.owner == owner) && (s.key == "" || s.key == submittedBy)
}
