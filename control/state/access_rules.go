package state

import (
	"fmt"
	"iter"
	"slices"

	"ecs/control/state/tree"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

const (
	maxBlocks = 10_000 // lifted ones are removed for a new one

	// noSecret is the Hash of a rule's key. No secret matches it.
	noSecret = "none"
)

// AccessRules iterates over the keys that are access rules and are not revoked, by ID.
func (sn *Snapshot) AccessRules() iter.Seq[*access.Key] { return sn.rules.Values(nil) }

// Blocks iterates over the blocks of people, including lifted ones, by name.
func (sn *Snapshot) Blocks() iter.Seq[*access.Block] { return sn.blocks.Values(nil) }

// IsBlocked reports whether an admin has blocked a person.
func (sn *Snapshot) IsBlocked(person string) bool {
	b, found := sn.blocks.Get([]byte(access.FoldName(person)))
	return found && !b.Lifted
}

// getter is what a tree and a transaction on it have in common.
type getter[T any] interface {
	Get(key []byte) (T, bool)
}

// findKey returns a stored key, or derives a person's key from its rule. It returns nil if there is neither.
func findKey(keys getter[*access.Key], blocks getter[*access.Block], cluster, id string) *access.Key {
	if stored, found := keys.Get([]byte(id)); found {
		return stored
	}
	ruleID, person, ok := access.SplitPersonKey(id)
	if !ok {
		return nil
	}
	rule, found := keys.Get([]byte(ruleID))
	if !found || rule.Rule == nil {
		return nil
	}
	k := *rule
	k.ID, k.Name = id, person
	// Credentials, sessions and links are signed together with the Hash. With the cluster in it, those of a copy are of
	// no use in the original. With the time of the block in it, they do not return when a block is lifted.
	k.Hash = "person in " + cluster
	if block, found := blocks.Get([]byte(access.FoldName(person))); found {
		k.Hash += fmt.Sprint(" since ", block.ChangedAt.UnixNano())
		if !block.Lifted && k.Counts() {
			k.RevokedAt, k.RevokedBy = block.ChangedAt, block.ChangedBy
		}
	}
	return &k
}

// isRevoked reports whether a key is known and revoked.
func (c *change) isRevoked(id string) bool {
	k := findKey(c.access.keysByID, c.access.blocks, c.cluster, id)
	return k != nil && !k.Counts()
}

// indexRule keeps the index of the rules up to date, which spares each login a look at all keys.
func indexRule(rules tree.Txn[*access.Key], k *access.Key) {
	if k.Rule != nil && k.Counts() {
		rules.Insert([]byte(k.ID), k)
	} else if k.Rule != nil {
		rules.Delete([]byte(k.ID))
	}
}

// PutAccessRule creates an access rule, or replaces the one with the same name.
//
// If the new rule admits other tokens, or has another team or role, the old one is revoked. The claims of those who
// have logged in are not stored, so nobody can tell who among them would still match.
type PutAccessRule struct {
	Key access.Key // with ID, Name, Role, Team, CreatedBy and Rule
}

func (cmd PutAccessRule) apply(c *change) Outcome {
	k := cmd.Key
	if c.logVersion < LogVersionAccessRules {
		return Outcome{Err: ErrLogVersionPending("an access rule")}
	}
	if k.Rule == nil || k.Name == "" || k.Team == "" || len(k.ID) != access.RuleIDLength {
		return refuse(task.CodeBadRequest, "an access rule needs an id, a name, a team and conditions")
	}
	k.Hash = noSecret
	rules := valuesOf(c.access.rules)
	i := slices.IndexFunc(rules, func(old *access.Key) bool { return old.Name == k.Name })
	if i < 0 {
		return c.createKey(k, false)
	}
	old := *rules[i]
	if old.GrantsSame(&k) {
		old.Rule = k.Rule
		c.access.putKey(&old)
		return Outcome{}
	}
	k.Limits, k.Expiry = old.Limits, old.Expiry
	if out := c.createKey(k, false); out.Err != nil || out.Existed {
		return out
	}
	return RevokeKey{ID: old.ID, By: k.CreatedBy}.revoke(c)
}

// SetBlock blocks a person, or lifts the block. With Stopped it also ends the person's work; see stopWork.
type SetBlock struct {
	Block access.Block // without ChangedAt
}

func (cmd SetBlock) apply(c *change) Outcome {
	b := cmd.Block
	old, found := c.access.blocks.Get([]byte(b.Person))
	switch {
	case c.logVersion < LogVersionAccessRules:
		return Outcome{Err: ErrLogVersionPending("blocking a person")}
	case b.Person == "":
		return refuse(task.CodeBadRequest, "a block needs a person")
	case !found && b.Lifted:
		return refuse(task.CodeNotFound, "nobody of this name is blocked; `ecsctl access ls` lists the blocks")
	case !found && !c.makeRoomForBlock():
		const text = "%d people are blocked, which is the limit: narrow the rules, and lift needless blocks"
		return refuse(task.CodeTooMany, fmt.Sprintf(text, maxBlocks))
	case !found:
		b.ChangedAt = c.now
	case old.Lifted == b.Lifted && !b.Stopped:
		return Outcome{Existed: true}
	default:
		b.ChangedAt = c.nowAfter(old.ChangedAt)
	}
	c.putBlock(&b)
	c.awaitBackup(CauseAdmins)
	return Outcome{}
}

// makeRoomForBlock reports whether there is room for another block. In a full list, it removes the blocks that were
// lifted so long ago that all earlier credentials have expired. But a block stays while it may withhold secrets from
// somebody's work; see predatesBlock.
func (c *change) makeRoomForBlock() bool {
	blocks := valuesOf(c.access.blocks)
	count := len(blocks)
	if count < maxBlocks {
		return true
	}
	hasWork := c.peopleWithWork()
	for _, b := range blocks {
		if b.Lifted && c.now.Sub(b.ChangedAt) > access.MaxCredentialLife && !hasWork[b.Person] {
			c.access.blocks.Delete([]byte(b.Person))
			count--
		}
	}
	return count < maxBlocks
}

func (c *change) putBlock(b *access.Block) {
	c.access.blocks.Insert([]byte(b.Person), b)
	// Storing the rules again wakes those who watch the keys, and who then end the person's open requests.
	for _, rule := range valuesOf(c.access.rules) {
		c.access.putKey(rule)
	}
	if b.Stopped {
		c.stopWork(func(submitter string) bool { return access.IsKeyOf(b.Person, submitter) })
	}
}

// blocks keeps the newer record of each person. It may exceed maxBlocks, because no block must be lost.
func (m *merge) blocks(c *change) {
	for theirs := range m.other.Blocks() {
		own, found := c.access.blocks.Get([]byte(theirs.Person))
		if found && !theirs.ChangedAt.After(own.ChangedAt) {
			continue
		}
		m.needs(c, LogVersionAccessRules)
		if theirs.Stopped {
			c.index = c.before.index + 1 // as for a stopped key
		}
		c.putBlock(theirs)
		if !theirs.Lifted {
			m.note("%q is blocked", theirs.Person)
		} else if found && !own.Lifted {
			m.note("%q is no longer blocked", theirs.Person)
		}
	}
}

func (c *change) readBlock(m *ecsv1.SnapshotRecord) error {
	b := wire.ToBlock(m.GetPersonBlock())
	if b.Person == "" {
		return fmt.Errorf("unexpected record %T", m.GetKind())
	}
	if _, twice := c.access.blocks.Insert([]byte(b.Person), &b); twice {
		return fmt.Errorf("the block of %q appears twice", b.Person)
	}
	return nil
}
