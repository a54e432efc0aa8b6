package state

import (
	"cmp"
	"slices"

	"ecs/internal/task"
)

// Work counts what an API key has submitted and what has not ended yet.
type Work struct {
	Tasks, Batches int // the items of batches are not among the tasks
	Deliveries     int
}

// WorkOf returns the work of an API key, without that of the other keys of its team.
func (sn *Snapshot) WorkOf(key string) (w Work) {
	for t := range sn.Unfinished() {
		if t.Submitter() == key && t.Batch == "" {
			w.Tasks++
		}
	}
	for b := range sn.Batches() {
		if b.Template.Submitter() == key && !b.Finished() {
			w.Batches++
		}
	}
	for d := range sn.deliveries.all.Values(nil) {
		if d.Submitter() == key {
			w.Deliveries++
		}
	}
	return w
}

// Submitter returns the API key that asked for the delivery. If a team's delivery is older than
// LogVersionStopKey, it returns the team.
func (d *Delivery) Submitter() string { return cmp.Or(d.SubmittedBy, d.Owner) }

// stopWorkOf cancels the tasks and batches of an API key, and removes its webhooks. The programs get no
// grace period, because whoever has stolen the key may have chosen a long one.
func (c *change) stopWorkOf(key string) {
	const reason = "cancelled because its key was revoked"
	c.silenceSchedulesOf(key)
	for _, b := range valuesOf(c.batches.byID) {
		if b.Template.Submitter() == key {
			template := *b.Template
			template.Webhook = nil // also of a finished batch, whose retry would use it
			c.batches.change(b.ID()).Template = &template
			StopBatch{Batch: b.ID(), Outcome: task.Cancelled, Reason: reason}.apply(c)
		}
	}
	for _, t := range valuesOf(c.tasks) {
		if t.Submitter() != key {
			continue
		}
		if len(t.Webhook) > 0 && t.State != task.Pending { // the delivery of a pending one is removed below
			silent := *t
			silent.Webhook = nil
			c.put(t, &silent)
		}
		Stop{Task: t.ID, Outcome: task.Cancelled, Reason: reason, Grace: task.NoGrace}.apply(c)
	}
	for _, d := range slices.Collect(c.deliveries.all.Values(nil)) {
		if d.Submitter() == key {
			c.deliveries.remove(d.DeliveryID)
		}
	}
}
