package route

import (
	"cmp"
	"fmt"

	"ecs/internal/access"
	"ecs/proto/api"
)

// OwnerIn returns the owner in the query, or else the caller's. Admins may name another one, so that they can remove
// what a revoked key has left.
func OwnerIn(r *Request) (string, error) {
	owner := cmp.Or(r.Query.Get("owner"), r.Caller.Owner)
	if owner != r.Caller.Owner && r.Caller.Role != access.Admin {
		return "", Refusal(api.CodeForbidden, fmt.Sprintf("naming another owner needs the role %s", access.Admin))
	}
	return owner, nil
}

// OwnerText names an owner in a message, where "this key" would mean the caller's.
func OwnerText(r *Request, owner string) string {
	if owner == r.Caller.Owner {
		return access.OwnerText(owner)
	}
	return fmt.Sprintf("the owner %.100q (the id of a key without a team, or team:NAME)", owner)
}
