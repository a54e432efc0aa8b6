package state

import (
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"time"

	"ecs/control/state/tree"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

// LogVersionWebhooks is the first log version with webhooks.
const LogVersionWebhooks = 7

// MaxDeliveries is the number of waiting deliveries at which an owner can't submit anything with a
// webhook. What it has submitted before still adds its delivery.
const MaxDeliveries = 10_000

// maxAllDeliveries is divided equally among the owners who have deliveries, and an owner's share
// takes the place of MaxDeliveries if it is smaller. So no owner can use up the room of another.
const maxAllDeliveries = 100_000

// deliverFor is how long a delivery is repeated.
const deliverFor = 24 * time.Hour

// Delivery is a call of a webhook that its receiver has not accepted yet. It has all that the call
// needs, because it may outlive the record of its task or batch. It is immutable.
type Delivery struct {
	DeliveryID
	Owner       string
	SubmittedBy string // as in a task
	Target      []byte // the sealed URL and secret
	FinishedAt  time.Time
	Key         string // the idempotency key of the task or batch

	Outcome  task.Outcome // of a task
	ExitCode *int         // of a task, if it has one
	Batch    *ItemEnds    // of a batch
	Name     string       // of a batch or a schedule
	Run      *Run         // of a schedule that has not started this run
}

// ItemEnds counts how the items of a finished batch have ended.
type ItemEnds struct{ Succeeded, Failed, Cancelled int }

func itemEnds(b *Batch) *ItemEnds {
	return &ItemEnds{Succeeded: b.Succeeded, Failed: b.Failed(), Cancelled: b.Cancelled}
}

// ExpiresAt returns the time after which a call that fails is not repeated.
func (d *Delivery) ExpiresAt() time.Time { return d.FinishedAt.Add(deliverFor) }

// DeliveryID identifies a delivery. Deliveries are ordered by it.
type DeliveryID struct {
	Index uint64 // of the log entry that added it
	Of    string // the id of its task or batch, or that of a schedule's input with the due time
}

func (id DeliveryID) appendTo(key []byte) []byte {
	return append(binary.BigEndian.AppendUint64(key, id.Index), id.Of...)
}

// RemoveDeliveries removes deliveries that were accepted or given up, or that a caller no longer wants.
type RemoveDeliveries struct {
	IDs []DeliveryID
}

func (cmd RemoveDeliveries) apply(c *change) Outcome {
	for _, id := range cmd.IDs {
		c.deliveries.remove(id)
	}
	return Outcome{}
}

// deliveries is the part of the state about webhooks. Its trees are immutable, so a copy is a snapshot.
type deliveries struct {
	all     tree.Radix[*Delivery] // by DeliveryID
	byOwner tree.Radix[*Delivery] // by owner, zero byte, DeliveryID
	counts  tree.Radix[int]       // by owner
}

func noDeliveries() deliveries {
	return deliveries{all: tree.NewRadix[*Delivery](), byOwner: tree.NewRadix[*Delivery](), counts: tree.NewRadix[int]()}
}

func ownerPrefix(owner string) []byte { return append([]byte(owner), 0) }

// add inserts a delivery, and reports whether it is new.
func (x *deliveries) add(d *Delivery) bool {
	key := d.appendTo(nil)
	if _, existed := x.all.Get(key); existed {
		return false
	}
	x.all = x.all.With(key, d)
	x.byOwner = x.byOwner.With(d.appendTo(ownerPrefix(d.Owner)), d)
	x.counts = x.counts.With([]byte(d.Owner), x.countOf(d.Owner)+1)
	return true
}

func (x *deliveries) remove(id DeliveryID) {
	key := id.appendTo(nil)
	d, existed := x.all.Get(key)
	if !existed {
		return
	}
	x.all = x.all.Without(key)
	x.byOwner = x.byOwner.Without(id.appendTo(ownerPrefix(d.Owner)))
	if n := x.countOf(d.Owner) - 1; n > 0 {
		x.counts = x.counts.With([]byte(d.Owner), n)
	} else {
		x.counts = x.counts.Without([]byte(d.Owner))
	}
}

func (x *deliveries) countOf(owner string) int {
	n, _ := x.counts.Get([]byte(owner))
	return n
}

// MayUseWebhooks reports whether ceilings, which may be nil, allow webhooks. A webhook sends what
// its owner chooses to a host, so it needs the permission for a network. Its URL is sealed, so the ceiling on
// hosts is checked outside of the log, at the submission and before each call.
func MayUseWebhooks(c *access.Ceilings) bool {
	return c == nil || InNetworks(c, task.NetworkHosts)
}

// refuseWebhook refuses something new with a webhook if its delivery might not be kept. target is
// empty without a webhook.
func (c *change) refuseWebhook(owner string, target []byte) error {
	if len(target) == 0 {
		return nil
	}
	if c.logVersion < LogVersionWebhooks {
		return ErrLogVersionPending("webhook")
	}
	limit := max(1, min(MaxDeliveries, maxAllDeliveries/max(1, c.deliveries.counts.Len())))
	if n := c.deliveries.countOf(owner); n >= limit {
		return &task.Error{Code: task.CodeNoRoom, Message: fmt.Sprintf("%s has %d calls of webhooks that their receivers have not accepted yet, and its limit is now %d: "+
			"GET /v2/webhooks says why they wait, and DELETE /v2/webhooks drops them", access.OwnerText(owner), n, limit)}
	}
	return nil
}

// newDelivery returns the delivery of a task, or of the batch whose template t is, without its result.
func (c *change) newDelivery(t *task.Task) *Delivery {
	d := &Delivery{DeliveryID: DeliveryID{c.index, string(t.ID)}, Owner: t.Owner, Target: t.Webhook, FinishedAt: c.now, Key: t.Key}
	if c.logVersion >= LogVersionStopKey {
		d.SubmittedBy = t.SubmittedBy
	}
	return d
}

// deliverTask moves the webhook of a task that has just finished into a delivery.
func (c *change) deliverTask(t *task.Task) {
	if len(t.Webhook) == 0 {
		return
	}
	d := c.newDelivery(t)
	d.Outcome = t.Result.Outcome
	if t.Result.HasExit {
		d.ExitCode = new(t.Result.ExitCode)
	}
	c.deliveries.add(d)
	if c.logVersion >= LogVersionPromises && KindOf(t) == Promised {
		t.Spec.RetentionAsked = true // the receiver may come for the result, also after the submitter has read it
	}
	t.Webhook = nil
}

// deliverBatch adds the delivery of a batch that has just finished. The batch keeps its webhook for a retry.
func (c *change) deliverBatch(b *Batch) {
	if t := b.Template; len(t.Webhook) > 0 && b.Timing == nil {
		d := c.newDelivery(t)
		d.Batch, d.Name = itemEnds(b), b.Name
		c.deliveries.add(d)
	}
}

// Deliveries iterates over the waiting deliveries, oldest first. It begins at the position of from.
func (sn *Snapshot) Deliveries(from DeliveryID) iter.Seq[*Delivery] {
	return func(yield func(*Delivery) bool) {
		for _, d := range sn.deliveries.all.From(from.appendTo(nil)) {
			if !yield(d) {
				return
			}
		}
	}
}

// DeliveriesOf is Deliveries for one owner.
func (sn *Snapshot) DeliveriesOf(owner string, from DeliveryID) iter.Seq[*Delivery] {
	return func(yield func(*Delivery) bool) {
		for _, d := range sn.deliveries.byOwner.From(from.appendTo(ownerPrefix(owner))) {
			if d.Owner != owner || !yield(d) {
				return
			}
		}
	}
}

// HasDelivery reports whether a delivery still waits.
func (sn *Snapshot) HasDelivery(id DeliveryID) bool {
	_, ok := sn.deliveries.all.Get(id.appendTo(nil))
	return ok
}

// DeliveryCount returns how many deliveries wait.
func (sn *Snapshot) DeliveryCount() int { return sn.deliveries.all.Len() }

// DeliveryCountOf returns how many deliveries of an owner wait.
func (sn *Snapshot) DeliveryCountOf(owner string) int { return sn.deliveries.countOf(owner) }

// WatchDeliveries returns a channel that closes when a delivery is added or removed.
func (sn *Snapshot) WatchDeliveries() <-chan struct{} { return sn.deliveriesChanged }

// records iterates over the snapshot records of the deliveries, oldest first.
func (x *deliveries) records() iter.Seq[*ecsv1.SnapshotRecord] {
	return func(yield func(*ecsv1.SnapshotRecord) bool) {
		for d := range x.all.Values(nil) {
			m := &ecsv1.Delivery{Id: fromDeliveryID(d.DeliveryID), Owner: d.Owner, SubmittedBy: d.SubmittedBy, Target: d.Target,
				FinishedAt: wire.FromTime(d.FinishedAt), Key: d.Key, Outcome: string(d.Outcome), Batch: fromItemEnds(d.Batch), Name: d.Name}
			if d.ExitCode != nil {
				m.ExitCode = new(int64(*d.ExitCode))
			}
			if d.Run != nil {
				m.Run = fromRun(*d.Run)
			}
			if !yield(&ecsv1.SnapshotRecord{Kind: &ecsv1.SnapshotRecord_Delivery{Delivery: m}}) {
				return
			}
		}
	}
}

func (c *change) readDelivery(record *ecsv1.SnapshotRecord) error {
	m := record.GetDelivery()
	if m == nil {
		return fmt.Errorf("unexpected record %T", record.GetKind())
	}
	d := &Delivery{DeliveryID: toDeliveryID(m.GetId()), Owner: m.GetOwner(), SubmittedBy: m.GetSubmittedBy(), Target: m.GetTarget(),
		FinishedAt: wire.ToTime(m.GetFinishedAt()), Key: m.GetKey(), Outcome: task.Outcome(m.GetOutcome()), Batch: toItemEnds(m.GetBatch()), Name: m.GetName()}
	if m.ExitCode != nil {
		d.ExitCode = new(int(m.GetExitCode()))
	}
	if m.GetRun() != nil {
		d.Run = new(toRun(m.GetRun()))
	}
	if !c.deliveries.add(d) {
		return errors.New("it appears twice")
	}
	return nil
}

func fromItemEnds(e *ItemEnds) *ecsv1.ItemEnds {
	if e == nil {
		return nil
	}
	return &ecsv1.ItemEnds{Succeeded: int64(e.Succeeded), Failed: int64(e.Failed), Cancelled: int64(e.Cancelled)}
}

func toItemEnds(m *ecsv1.ItemEnds) *ItemEnds {
	if m == nil {
		return nil
	}
	return &ItemEnds{Succeeded: int(m.GetSucceeded()), Failed: int(m.GetFailed()), Cancelled: int(m.GetCancelled())}
}

func fromDeliveryID(id DeliveryID) *ecsv1.DeliveryID {
	return &ecsv1.DeliveryID{Index: id.Index, Of: id.Of}
}

func toDeliveryID(m *ecsv1.DeliveryID) DeliveryID {
	return DeliveryID{Index: m.GetIndex(), Of: m.GetOf()}
}

func fromRemoveDeliveries(c RemoveDeliveries) *ecsv1.RemoveDeliveries {
	m := &ecsv1.RemoveDeliveries{}
	for _, id := range c.IDs {
		m.Ids = append(m.Ids, fromDeliveryID(id))
	}
	return m
}

func toRemoveDeliveries(m *ecsv1.RemoveDeliveries) (c RemoveDeliveries) {
	for _, id := range m.GetIds() {
		c.IDs = append(c.IDs, toDeliveryID(id))
	}
	return c
}
