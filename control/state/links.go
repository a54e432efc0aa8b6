package state

import (
	"fmt"

	"ecs/internal/access"
	"ecs/internal/task"
)

// RoleLink is the role of a token that signs a browser in to the dashboard, with the key that has
// created it. Like a join token, it is created by PutToken and used by SpendToken. Every key may
// create links, so they have limits of their own and never displace join tokens.
const RoleLink = "dashboard"

// LogVersionLinks is the first log version with tokens that have RoleLink.
const LogVersionLinks = 7

// Limits on the links that have not expired, whether or not they were used.
const (
	maxOwnLinks  = 20
	maxRuleLinks = 500 // of all who have logged in under one access rule
	maxLinks     = 10_000
)

// roomForLink removes the links that have expired, and refuses one more of that key beyond the limits.
func (c *change) roomForLink(key string) error {
	all, own, ofRule := 0, 0, 0
	rule := access.StoredKey(key)
	for _, t := range valuesOf(c.access.tokens) {
		switch {
		case t.Role != RoleLink:
		case !t.ExpiresAt.After(c.now):
			c.access.tokens.Delete(t.Hash[:])
		case t.CreatedBy == key:
			all, own, ofRule = all+1, own+1, ofRule+1
		case access.Covers(rule, t.CreatedBy):
			all, ofRule = all+1, ofRule+1
		default:
			all++
		}
	}
	if ofRule >= maxRuleLinks {
		const text = "the people of one access rule may create %d links to the dashboard in a minute; try again in a minute"
		return &task.Error{Code: task.CodeTooMany, Message: fmt.Sprintf(text, maxRuleLinks)}
	}
	if own >= maxOwnLinks || all >= maxLinks {
		return &task.Error{Code: task.CodeTooMany, Message: fmt.Sprintf(
			"a key may create %d links to the dashboard in a minute, and all keys together %d; try again in a minute", maxOwnLinks, maxLinks)}
	}
	return nil
}

func isLink(t *access.Token) bool { return t.Role == RoleLink }
