package wire

import (
	"time"

	"ecs/internal/access"
	ecsv1 "ecs/proto/ecs/v1"
)

func fromRule(r *access.Rule) *ecsv1.AccessRule {
	if r == nil {
		return nil
	}
	return &ecsv1.AccessRule{Issuer: r.Issuer, Audience: r.Audience, Domain: r.Domain, Claims: r.Claims,
		PersonClaim: r.PersonClaim, Life: int64(r.Life)}
}

func toRule(m *ecsv1.AccessRule) *access.Rule {
	if m == nil {
		return nil
	}
	return &access.Rule{Issuer: m.GetIssuer(), Audience: m.GetAudience(), Domain: m.GetDomain(), Claims: m.GetClaims(),
		PersonClaim: m.GetPersonClaim(), Life: time.Duration(m.GetLife())}
}

// FromBlock returns the message of a person's block.
func FromBlock(b *access.Block) *ecsv1.PersonBlock {
	return &ecsv1.PersonBlock{Person: b.Person, Lifted: b.Lifted, Stopped: b.Stopped,
		ChangedAt: FromTime(b.ChangedAt), ChangedBy: b.ChangedBy}
}

// ToBlock returns the block of a message.
func ToBlock(m *ecsv1.PersonBlock) access.Block {
	return access.Block{Person: m.GetPerson(), Lifted: m.GetLifted(), Stopped: m.GetStopped(),
		ChangedAt: ToTime(m.GetChangedAt()), ChangedBy: m.GetChangedBy()}
}
