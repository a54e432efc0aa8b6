package access

import (
	"maps"
	"net/url"
	"strings"
	"time"
)

// Limits on the life of the credential that a login returns.
const (
	DefaultCredentialLife = time.Hour
	MaxCredentialLife     = 24 * time.Hour
)

// Rule is an access rule, which says whose ID tokens `ecsctl login` accepts.
//
// A rule is stored as a Key without a secret, so it has a team, a role, limits and quotas, and is revoked like any
// key. Nothing is stored for the people who log in. Each of them has a key that is derived from the rule's; see
// PersonKey. A CI job counts as a person too.
type Rule struct {
	Issuer   string
	Audience string
	Domain   string            // of the verified address; empty: no condition
	Claims   map[string]string // each claim must be the value, or a list that contains it
	// PersonClaim is the claim whose value names the person.
	PersonClaim string
	Life        time.Duration // of a credential
}

// GrantsSame reports whether the keys of two rules admit the same tokens, with the same names, team and role.
func (k *Key) GrantsSame(other *Key) bool {
	a, b := k.Rule, other.Rule
	sameTokens := a.Issuer == b.Issuer && a.Audience == b.Audience && a.Domain == b.Domain
	sameTokens = sameTokens && maps.Equal(a.Claims, b.Claims)
	return sameTokens && a.PersonClaim == b.PersonClaim && k.Team == other.Team && k.Role == other.Role
}

// Block keeps one person out under all rules. The record stays when the block is lifted, because the person's earlier
// credentials must stay invalid.
type Block struct {
	Person    string // as FoldName returns it
	Lifted    bool
	Stopped   bool      // the person's work was stopped
	ChangedAt time.Time // rises with each change, even if a clock is set back
	ChangedBy string    // a key
}

const (
	// RuleIDLength is the length of the id of a rule's key.
	RuleIDLength = 16
	// MaxPersonKey is the maximum length of a person's key, in bytes. The key must fit into a session cookie.
	MaxPersonKey = 600

	personSeparator = "~"
)

// PersonKey returns the id of the key that a person has under a rule. It is the same after each login, so limits and
// schedules outlast a credential. The name is escaped, because HTTP Basic authentication allows no colon in it.
func PersonKey(rule, person string) string {
	return rule + personSeparator + strings.ReplaceAll(url.QueryEscape(person), "%40", "@")
}

// SplitPersonKey is the inverse of PersonKey. ok is false if PersonKey cannot have returned the id.
func SplitPersonKey(id string) (rule, person string, ok bool) {
	rule, escaped, _ := strings.Cut(id, personSeparator)
	if len(rule) != RuleIDLength || escaped == "" || len(id) > MaxPersonKey {
		return "", "", false
	}
	person, err := url.QueryUnescape(escaped)
	if err != nil || PersonKey(rule, person) != id {
		return "", "", false
	}
	return rule, person, true
}

// Person returns whose key this is if it is derived from an access rule, and otherwise "". Such a key is not stored.
func (k *Key) Person() string {
	if k.Rule == nil {
		return ""
	}
	_, person, _ := SplitPersonKey(k.ID)
	return person
}

// StoredKey returns the id of the rule from which a person's key is derived. It returns any other id unchanged.
func StoredKey(id string) string {
	if rule, _, ok := SplitPersonKey(id); ok {
		return rule
	}
	return id
}

// Covers reports whether what submitter did counts as the work of key, which may be the submitter's rule.
func Covers(key, submitter string) bool {
	return strings.HasPrefix(submitter, key) && (submitter == key || StoredKey(submitter) == key)
}

// SameHolder reports whether two ids are those of one key, or of one person under any rules.
func SameHolder(a, b string) bool {
	_, first, isPerson := SplitPersonKey(a)
	_, second, _ := SplitPersonKey(b)
	return a == b || isPerson && FoldName(first) == FoldName(second)
}

// IsKeyOf reports whether a key is that of a person, under any rule. The person's name must be folded.
func IsKeyOf(person, key string) bool {
	_, name, ok := SplitPersonKey(key)
	return ok && FoldName(name) == person
}

// FoldName converts the ASCII letters of a name to lower case. It leaves other letters alone, because Unicode's
// rules would turn look-alikes such as the Kelvin sign into ASCII letters.
func FoldName(name string) string {
	folded := []byte(name)
	for i, c := range folded {
		if 'A' <= c && c <= 'Z' {
			folded[i] = c - 'A' + 'a'
		}
	}
	return string(folded)
}
