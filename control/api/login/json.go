package login

import (
	"cmp"
	"encoding/hex"
	"errors"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"ecs/control/auth/idtoken"
	"ecs/control/codec/strictjson"
	"ecs/internal/access"
	"ecs/proto/api"
)

const (
	maxConditions = 16
	maxValue      = 512 // bytes in any text of a rule
)

func parseCredentialRequest(body []byte) (r api.CredentialRequest, err error) {
	err = strictjson.Parse(body, func(o *strictjson.Fields) {
		r.Token = strings.TrimSpace(o.Text("token"))
		if r.Token == "" || len(r.Token) > api.MaxIDToken {
			o.Faults.Add(o.At("token"), "", "must be an ID token of at most %s", api.Size(api.MaxIDToken))
		}
		if r.Rule = o.Text("rule"); r.Rule != "" && access.CheckTeam(r.Rule) != nil {
			o.Faults.Add(o.At("rule"), "", "must be the name of an access rule")
		}
	})
	return r, err
}

// parseRule parses an access rule, which is stored as an access.Key. The caller sets the ID and the name, and calls
// idtoken.CheckRule to refuse conditions that anybody could meet.
func parseRule(body []byte) (k access.Key, err error) {
	err = strictjson.Parse(body, func(o *strictjson.Fields) {
		rule := &access.Rule{
			Issuer:   idtoken.CanonicalIssuer(ruleText(o, "issuer")),
			Audience: ruleText(o, "audience"),
			Domain:   access.FoldName(ruleText(o, "domain")),
			Claims:   parseClaims(o),
			Life:     cmp.Or(o.Duration("life", time.Minute, access.MaxCredentialLife), access.DefaultCredentialLife),
		}
		rule.PersonClaim = cmp.Or(ruleText(o, "person_claim"), idtoken.DefaultPersonClaim(rule))
		if strings.TrimSpace(rule.Audience) == "" {
			o.Faults.Add(o.At("audience"), "", "is required, or tokens that were meant for other services would be accepted")
		}
		k = access.Key{Rule: rule, Team: o.Text("team"), Role: access.Role(o.Text("role"))}
		if err := access.CheckTeam(k.Team); err != nil {
			o.Faults.Add(o.At("team"), "", "%v", err)
		}
		if _, err := access.ParseRole(string(k.Role)); err != nil {
			o.Faults.Add(o.At("role"), "", "must be read, run, operate, admin or backup")
		}
	})
	return k, err
}

func parseClaims(rule *strictjson.Fields) map[string]string {
	o := rule.Object("claims")
	if o == nil || len(o.Members) == 0 {
		return nil
	}
	if len(o.Members) > maxConditions {
		o.Faults.Add(rule.At("claims"), "", "must have at most %d members", maxConditions)
	}
	claims := map[string]string{}
	for _, member := range o.Members {
		if !isRuleText(member.Name) {
			o.Faults.Add(rule.At("claims"), "", "must have names of at most %d bytes without control characters", maxValue)
		}
		claims[member.Name] = ruleText(o, member.Name)
	}
	if address, given := claims[idtoken.ClaimEmail]; given {
		claims[idtoken.ClaimEmail] = access.FoldName(address)
	}
	return claims
}

func ruleText(o *strictjson.Fields, name string) string {
	text := o.Text(name)
	if !isRuleText(text) {
		o.Faults.Add(o.At(name), "", "must be at most %d bytes without control characters", maxValue)
	}
	return text
}

func isRuleText(text string) bool {
	return len(text) <= maxValue && !strings.ContainsFunc(text, unicode.IsControl)
}

func parseBlock(body []byte) (b access.Block, err error) {
	err = strictjson.Parse(body, func(o *strictjson.Fields) {
		b = access.Block{Person: access.FoldName(o.Text("person")), Stopped: o.Bool("stop")}
		if err := checkPerson(b.Person); err != nil {
			o.Faults.Add(o.At("person"), "", "%v", err)
		}
	})
	return b, err
}

// checkPerson also refuses a person's key, because a block of that text would keep nobody out.
func checkPerson(name string) error {
	if !utf8.ValidString(name) {
		return errors.New("is not valid UTF-8")
	}
	if rule, _, _ := strings.Cut(name, "~"); len(rule) == access.RuleIDLength && rule != name {
		if _, err := hex.DecodeString(rule); err == nil {
			return errors.New("is a key; use the person's name, as `ecsctl keys show KEY` prints it")
		}
	}
	return idtoken.CheckPerson(name)
}

func renderRule(k *access.Key) api.AccessRule {
	r := k.Rule
	terms := api.AccessTerms{Issuer: r.Issuer, Audience: r.Audience, Domain: r.Domain, Claims: r.Claims,
		PersonClaim: r.PersonClaim, Team: k.Team, Role: string(k.Role), Life: api.Duration(r.Life)}
	return api.AccessRule{Name: k.Name, Key: k.ID, AccessTerms: terms, ExpiresAt: k.ExpiresAt.UTC()}
}

func renderBlock(b *access.Block) api.PersonBlock {
	return api.PersonBlock{Person: b.Person, BlockedAt: b.ChangedAt, BlockedBy: b.ChangedBy}
}
