package idtoken

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"ecs/internal/access"
)

// Errors of Token.Match. They say nothing about a rule's values, because anybody can get a token from a public issuer.
var (
	ErrAudience   = errors.New("no access rule accepts its audience")
	ErrUnverified = errors.New("its issuer has not verified its address in the claim email_verified")
	ErrClaims     = errors.New("no access rule matches its claims")
)

// maxPerson is the maximum length of a person's name in bytes, which is OpenID Connect's limit for a subject.
const maxPerson = 255

// Token is an ID token whose signature and time have been checked.
type Token struct {
	Issuer    string
	Audiences []string

	claims map[string]any
}

func newToken(issuer string, audiences []string, payload []byte) (*Token, error) {
	t := &Token{Issuer: issuer, Audiences: audiences}
	decoder := json.NewDecoder(bytes.NewReader(payload))
	decoder.UseNumber() // a float would round long ids
	if decoder.Decode(&t.claims) != nil || t.Subject() == "" {
		return nil, errors.New("the token has no subject")
	}
	return t, nil
}

// Subject returns the claim sub.
func (t *Token) Subject() string { return textOf(t.claims["sub"]) }

// Address returns the token's address as access.FoldName does, or "" unless the issuer has verified it. Some issuers
// send email_verified as a string.
func (t *Token) Address() string {
	if textOf(t.claims["email_verified"]) != "true" {
		return ""
	}
	return t.ClaimedAddress()
}

// ClaimedAddress is like Address, but the token's holder may have made the result up.
func (t *Token) ClaimedAddress() string { return access.FoldName(textOf(t.claims[ClaimEmail])) }

// Match returns the name of the person whom a rule admits with this token.
func (t *Token) Match(r *access.Rule) (person string, err error) {
	if t.Issuer != r.Issuer || !slices.Contains(t.Audiences, r.Audience) {
		return "", ErrAudience
	}
	needsAddress := r.Domain != "" || r.Claims[ClaimEmail] != "" || r.PersonClaim == ClaimEmail
	if needsAddress && t.Address() == "" && t.claims[ClaimEmail] != nil {
		return "", ErrUnverified
	}
	if r.Domain != "" && !t.isInDomain(r.Domain) {
		return "", ErrClaims
	}
	for name, want := range r.Claims {
		if !t.has(name, want) {
			return "", ErrClaims
		}
	}
	person = textOf(t.claim(r.PersonClaim))
	if err := CheckPerson(person); err != nil {
		const text = "its claim %s, which is to name the person, %w (for jobs, the rule may need --person-claim sub)"
		return "", fmt.Errorf(text, r.PersonClaim, err)
	}
	return person, nil
}

// claim returns the value of a claim. An address counts only if it is verified.
func (t *Token) claim(name string) any {
	if name == ClaimEmail {
		return t.Address()
	}
	return member(t.claims, name)
}

// member returns the value of a name in which a dot may lead into an object, as in Keycloak's realm_access.roles. A dot
// may also be part of a name, as the first one in kubernetes.io.namespace.
func member(object map[string]any, name string) any {
	if value, found := object[name]; found {
		return value
	}
	for i, c := range name {
		if inner, isObject := object[name[:i]].(map[string]any); c == '.' && isObject {
			return member(inner, name[i+1:])
		}
	}
	return nil
}

// has reports whether a claim is a value, or a list that contains it.
func (t *Token) has(name, want string) bool {
	values, isList := t.claim(name).([]any)
	if !isList {
		values = []any{t.claim(name)}
	}
	return want != "" && slices.ContainsFunc(values, func(value any) bool { return textOf(value) == want })
}

func (t *Token) isInDomain(domain string) bool {
	// Anybody who once had a mailbox in a domain can keep a private Google account with that verified address. Only the
	// accounts that the domain's owner manages have the claim hd.
	if t.Issuer == Google && access.FoldName(textOf(t.claims["hd"])) != domain {
		return false
	}
	_, own, _ := strings.Cut(t.Address(), "@")
	return own == domain
}

// textOf returns a string, a number or a boolean as text, and "" for any other value.
func textOf(value any) string {
	switch v := value.(type) {
	case string:
		return v
	case json.Number:
		return v.String()
	case bool:
		return strconv.FormatBool(v)
	}
	return ""
}

// CheckPerson returns why a text cannot be a person's name, as the end of a sentence.
func CheckPerson(name string) error {
	keyLength := access.RuleIDLength + len(access.PersonKey("", name))
	switch {
	case name == "":
		return errors.New("is missing or empty")
	case len(name) > maxPerson || keyLength > access.MaxPersonKey:
		return errors.New("is too long")
	case strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsPrint(r) }):
		return errors.New("has characters that are not printable")
	case name != strings.TrimSpace(name):
		return errors.New("begins or ends with a space")
	}
	return nil
}
