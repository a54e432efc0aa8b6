package state

import (
	"cmp"
	"slices"
	"time"

	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

// The names of the settings for identity tokens that a copy of a cluster does not inherit.
const (
	IssuerSetting         = "identity_issuer"
	GoogleProviderSetting = "identity_google_provider"
	AWSRolePrefixSetting  = "identity_aws_role_prefix"
)

// SigningKeys says which keys sign the identity tokens of tasks. It holds only seeds, from which package identity
// derives the keys with the cluster's seal key. A SigningKeys never changes.
type SigningKeys struct {
	Current string       // the seed of the key that signs
	Next    string       // the seed of a key that is published but does not sign yet; may be empty
	Retired []RetiredKey // the oldest first

	// recovery and index say in which incarnation and log entry the keys were last changed.
	recovery string
	index    uint64
	// confirmed is set between ConfirmSigningKeys and Recovered.
	confirmed bool
}

// RetiredKey is a key that no longer signs, and stays published until its tokens have expired.
type RetiredKey struct {
	Seed  string
	Until time.Time
}

// SigningKeys returns the keys that sign identity tokens.
func (sn *Snapshot) SigningKeys() SigningKeys { return signingKeysOf(sn.signingKeys, sn.recovery) }

// signingKeysOf returns the stored keys. If none are stored, it returns a first key that no other incarnation has.
func signingKeysOf(stored *SigningKeys, recovery string) SigningKeys {
	if stored != nil {
		return *stored
	}
	return SigningKeys{Current: "first key of incarnation " + recovery, recovery: recovery}
}

// RetiredAt returns the retired keys that are still published at a time.
func (k SigningKeys) RetiredAt(now time.Time) []RetiredKey {
	return slices.DeleteFunc(slices.Clone(k.Retired), func(key RetiredKey) bool { return !now.Before(key.Until) })
}

// RotateSigningKey takes one step of a rotation, for which exactly one field is set. A step that does not apply, or
// that was already taken, changes nothing.
type RotateSigningKey struct {
	// Begin is the random seed of a key that becomes SigningKeys.Next, unless there is one.
	Begin string
	// Finish makes SigningKeys.Next sign. It says for how long the key that has signed until now stays published.
	Finish time.Duration
	// Revoke removes all retired keys.
	Revoke bool
}

func (cmd RotateSigningKey) apply(c *change) Outcome {
	if c.logVersion < LogVersionIdentity {
		return Outcome{Err: ErrLogVersionPending("a rotation of the signing key")}
	}
	keys := signingKeysOf(c.signingKeys, c.recovery)
	switch {
	case cmd.Begin != "" && keys.Next == "" && cmd.Begin != keys.Current:
		keys.Next = cmd.Begin
	case cmd.Finish > 0 && keys.Next != "":
		keys.Retired = append(keys.RetiredAt(c.now), RetiredKey{Seed: keys.Current, Until: c.now.Add(cmd.Finish)})
		keys.Current = keys.Next
		keys.Next = ""
	case cmd.Revoke && len(keys.Retired) > 0:
		keys.Retired = nil
	default:
		return Outcome{}
	}
	keys.recovery, keys.index = c.recovery, c.index
	c.signingKeys = &keys
	c.awaitBackup(CauseAdmins)
	return Outcome{}
}

// ConfirmSigningKeys lets a state that is about to be restored keep its signing keys. The caller must have reason to
// believe that the cluster has not rotated them since. Without this call, Recovered replaces the keys, so that it
// revives no retired one. It also does so if a rotation has begun, because that may have been finished.
func (s *Store) ConfirmSigningKeys() { s.amend(confirmSigningKeys{}, time.Time{}) }

// confirmSigningKeys is the command of ConfirmSigningKeys. It is never in a log.
type confirmSigningKeys struct{}

func (confirmSigningKeys) apply(c *change) Outcome {
	keys := signingKeysOf(c.signingKeys, c.recovery)
	if c.logVersion >= LogVersionIdentity && keys.Next == "" {
		keys.confirmed = true
		c.signingKeys = &keys
	}
	return Outcome{}
}

// Confirmed reports whether a state that is about to be restored keeps these keys; see ConfirmSigningKeys.
func (k SigningKeys) Confirmed() bool { return k.confirmed }

// recoverSigningKeys keeps confirmed keys, and drops any others.
func (c *change) recoverSigningKeys() {
	keys := signingKeysOf(c.signingKeys, c.recovery)
	c.signingKeys = nil
	if keys.confirmed {
		keys.confirmed = false
		c.signingKeys = &keys
	}
}

// signingKeys takes the other state's keys if they were changed later, or if they are the same and confirmed.
// Recoveries have IDs that sort by time.
func (m *merge) signingKeys(c *change) {
	own, theirs := signingKeysOf(c.signingKeys, c.recovery), m.other.SigningKeys()
	order := cmp.Or(cmp.Compare(theirs.recovery, own.recovery), cmp.Compare(theirs.index, own.index))
	if m.other.LogVersion() >= LogVersionIdentity && (order > 0 || order == 0 && theirs.confirmed) {
		m.needs(c, LogVersionIdentity)
		c.signingKeys = &theirs
	}
}

// Placed reports whether this incarnation of the cluster has placed the live attempt of a task. Any other attempt is
// known only from an earlier state, or from the claim of an agent.
func (sn *Snapshot) Placed(t *task.Task) bool {
	return t.Recovery == "" && t.Live().Epoch>>ordinalBits > sn.recoveredAt
}

func (cmd RotateSigningKey) toWire() *ecsv1.RotateSigningKey {
	return &ecsv1.RotateSigningKey{Begin: cmd.Begin, Finish: int64(cmd.Finish), Revoke: cmd.Revoke}
}

func toRotateSigningKey(m *ecsv1.RotateSigningKey) RotateSigningKey {
	return RotateSigningKey{Begin: m.GetBegin(), Finish: time.Duration(m.GetFinish()), Revoke: m.GetRevoke()}
}

func fromSigningKeys(k *SigningKeys) *ecsv1.SigningKeys {
	if k == nil {
		return nil
	}
	m := &ecsv1.SigningKeys{Current: k.Current, Next: k.Next, Recovery: k.recovery, Index: k.index,
		Confirmed: k.confirmed}
	for _, key := range k.Retired {
		m.Retired = append(m.Retired, &ecsv1.RetiredKey{Seed: key.Seed, Until: wire.FromTime(key.Until)})
	}
	return m
}

func toSigningKeys(m *ecsv1.SigningKeys) *SigningKeys {
	if m == nil {
		return nil
	}
	k := &SigningKeys{Current: m.GetCurrent(), Next: m.GetNext(), recovery: m.GetRecovery(), index: m.GetIndex(),
		confirmed: m.GetConfirmed()}
	for _, key := range m.GetRetired() {
		k.Retired = append(k.Retired, RetiredKey{Seed: key.GetSeed(), Until: wire.ToTime(key.GetUntil())})
	}
	return k
}
