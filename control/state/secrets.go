package state

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"iter"
	"strings"
	"time"

	"ecs/control/state/tree"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

// Limits on the stored secrets of one owner. Apply depends on them.
const (
	MaxSecrets      = 1000
	MaxSecretsBytes = 4 << 20
)

// Secret is a value that an owner has stored for its tasks. A Secret in a snapshot never changes.
type Secret struct {
	Owner  string
	Name   string // as it was first written; names that differ only in case are the same
	Sealed []byte // the value
	Binding
	Metadata             map[string]string // for E2B's SDK
	Version              uint64            // counts the values, from 1
	CreatedAt, UpdatedAt time.Time
	UpdatedBy            string // the API key
}

// Binding says where a secret goes if it must not enter a container. It is empty for a secret that tasks get as a variable.
type Binding struct {
	Hosts []string // names in the spelling of package hostlist
	// Header is "NAME: VALUE", where {} in the value stands for the secret. If it is empty, the secret is the
	// password of BasicUser in the header Authorization.
	Header, BasicUser string
}

func (s *Secret) isBefore(other *Secret) bool {
	return cmp.Or(cmp.Compare(s.Owner, other.Owner), cmp.Compare(strings.ToLower(s.Name), strings.ToLower(other.Name))) < 0
}

func (s *Secret) size() int {
	n := 256 + len(s.Name) + len(s.Sealed) + len(s.Header) + len(s.BasicUser)
	for _, host := range s.Hosts {
		n += 16 + len(host)
	}
	for k, v := range s.Metadata { // the order does not matter to a sum
		n += 48 + len(k) + len(v)
	}
	return n
}

// Secrets are the stored secrets of all owners. In the zero value, Find finds nothing.
type Secrets struct {
	byName  tree.Sorted[*Secret]
	changed treeWatch
}

// Secrets returns the stored secrets.
func (sn *Snapshot) Secrets() Secrets { return sn.secrets }

// Find returns the secret of an owner, or nil.
func (x Secrets) Find(owner, name string) *Secret {
	if x.byName == nil {
		return nil
	}
	s, _ := x.byName.Get(&Secret{Owner: owner, Name: name})
	return s
}

// All iterates over the secrets by owner and name.
func (x Secrets) All() iter.Seq[*Secret] { return x.byName.Scan }

// Of iterates over the secrets of an owner by name.
func (x Secrets) Of(owner string) iter.Seq[*Secret] {
	return func(yield func(*Secret) bool) {
		x.byName.Ascend(&Secret{Owner: owner}, func(s *Secret) bool { return s.Owner == owner && yield(s) })
	}
}

// Changed returns a channel that closes when any secret is stored or removed.
func (x Secrets) Changed() <-chan struct{} { return x.changed }

// SetSecret stores a secret, or removes it if Sealed is empty. A secret that exists keeps its Binding unless the command has
// hosts, so that replacing a token cannot expose it to programs by mistake. Only the key that has set the Binding can keep it,
// because another key could otherwise choose where the next value goes. Apply sets the version and the times.
type SetSecret struct {
	Secret
	ReplaceMetadata bool
	// OnlyNew refuses the command with task.CodeStale if the secret exists. OnlyExisting refuses it with task.CodeNotFound if it does not.
	OnlyNew, OnlyExisting bool
}

func (cmd SetSecret) apply(c *change) Outcome {
	all, next := Secrets{byName: c.secrets.Current()}, cmd.Secret
	old := all.Find(next.Owner, next.Name)
	switch {
	case c.logVersion < LogVersionSecrets:
		return Outcome{Err: ErrLogVersionPending("storing a secret")}
	case len(next.Sealed) == 0 && old == nil:
		return Outcome{}
	case len(next.Sealed) == 0:
		c.secrets.Remove(&next)
		c.awaitBackup(ownerCause(next.Owner))
		return Outcome{}
	case old != nil && bytes.Equal(old.Sealed, next.Sealed): // no two encryptions are equal, so the command was repeated
		return Outcome{Existed: true}
	case old != nil && cmd.OnlyNew:
		return refuse(task.CodeStale, fmt.Sprintf("the secret %s exists already", old.Name))
	case old != nil && len(old.Hosts) > 0 && len(next.Hosts) == 0 && old.UpdatedBy != next.UpdatedBy:
		return refuse(task.CodeForbidden, fmt.Sprintf("the key %s has chosen that the secret %s goes to %s; with another key, name the hosts and the header "+
			"for the new value yourself (`ecsctl secrets set %[2]s --host HOST ...`)", old.UpdatedBy, old.Name, strings.Join(old.Hosts, " and ")))
	case old == nil && cmd.OnlyExisting:
		return refuse(task.CodeNotFound, fmt.Sprintf("there is no secret %s", next.Name))
	}
	next.Version, next.CreatedAt, next.UpdatedAt = 1, c.now, c.now
	if old != nil {
		next.Name, next.Version, next.CreatedAt = old.Name, old.Version+1, old.CreatedAt
		if len(next.Hosts) == 0 {
			next.Binding = old.Binding
		}
		if !cmd.ReplaceMetadata {
			next.Metadata = old.Metadata
		}
	}
	count, size := 1, next.size()
	for other := range all.Of(next.Owner) {
		if other != old {
			count, size = count+1, size+other.size()
		}
	}
	if count > MaxSecrets || size > MaxSecretsBytes {
		return refuse(task.CodeTooMany, fmt.Sprintf("%s may store %d secrets with %d MiB together, and has no room for this one: remove some with `ecsctl secrets rm`",
			access.OwnerText(next.Owner), MaxSecrets, MaxSecretsBytes>>20))
	}
	c.secrets.Insert(&next)
	c.awaitBackup(ownerCause(next.Owner))
	return Outcome{}
}

func (cmd SetSecret) toWire() *ecsv1.SetSecret {
	return &ecsv1.SetSecret{Secret: fromSecret(&cmd.Secret), ReplaceMetadata: cmd.ReplaceMetadata, OnlyNew: cmd.OnlyNew, OnlyExisting: cmd.OnlyExisting}
}

func toSetSecret(m *ecsv1.SetSecret) SetSecret {
	return SetSecret{Secret: *toSecret(m.GetSecret()), ReplaceMetadata: m.GetReplaceMetadata(), OnlyNew: m.GetOnlyNew(), OnlyExisting: m.GetOnlyExisting()}
}

func fromSecret(s *Secret) *ecsv1.StoredSecret {
	return &ecsv1.StoredSecret{Owner: s.Owner, Name: s.Name, Sealed: s.Sealed, Hosts: s.Hosts, Header: s.Header, BasicUser: s.BasicUser,
		Metadata: s.Metadata, Version: s.Version, CreatedAt: wire.FromTime(s.CreatedAt), UpdatedAt: wire.FromTime(s.UpdatedAt), UpdatedBy: s.UpdatedBy}
}

func toSecret(m *ecsv1.StoredSecret) *Secret {
	return &Secret{Owner: m.GetOwner(), Name: m.GetName(), Sealed: m.GetSealed(), Binding: Binding{m.GetHosts(), m.GetHeader(), m.GetBasicUser()},
		Metadata: m.GetMetadata(), Version: m.GetVersion(), CreatedAt: wire.ToTime(m.GetCreatedAt()), UpdatedAt: wire.ToTime(m.GetUpdatedAt()), UpdatedBy: m.GetUpdatedBy()}
}

// records iterates over the snapshot records of the secrets.
func (x Secrets) records() iter.Seq[*ecsv1.SnapshotRecord] {
	return func(yield func(*ecsv1.SnapshotRecord) bool) {
		x.byName.Scan(func(s *Secret) bool {
			return yield(&ecsv1.SnapshotRecord{Kind: &ecsv1.SnapshotRecord_Secret{Secret: fromSecret(s)}})
		})
	}
}

func (c *change) readSecret(m *ecsv1.SnapshotRecord) error {
	s := toSecret(m.GetSecret())
	if _, twice := c.secrets.Current().Get(s); twice || len(s.Sealed) == 0 {
		return errors.New("it is repeated, or has no value")
	}
	c.secrets.Insert(s)
	return nil
}

// secretUsesSize is the part of Size for the stored secrets, the identities and the added headers of a task.
func secretUsesSize(s *task.Spec) int {
	n := len(s.Authority)
	for _, id := range s.Identities {
		n += 64 + len(id.Name) + len(id.Audience) + len(id.TokenURL)
	}
	for _, u := range s.StoredSecrets {
		n += 64 + len(u.Variable) + len(u.Name) + 16*len(u.Hosts) + len(strings.Join(u.Hosts, ""))
	}
	for _, r := range s.HeaderRules {
		n += 96 + len(r.Host) + len(r.Header) + len(r.Sealed) + 16*len(r.Secrets) + len(strings.Join(r.Secrets, ""))
	}
	return n
}
