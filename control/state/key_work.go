package state

import (
	"cmp"
	"slices"

	"ecs/internal/access"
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
		if access.Covers(key, t.Submitter()) && t.Batch == "" {
			w.Tasks++
		}
	}
	for b := range sn.Batches() {
		if access.Covers(key, b.Template.Submitter()) && !b.Finished() {
			w.Batches++
		}
	}
	for d := range sn.deliveries.all.Values(nil) {
		if access.Covers(key, d.Submitter()) {
			w.Deliveries++
		}
	}
	return w
}

// KeyIsRevoked reports whether the key that has submitted a task is revoked. That includes the key of a blocked person
// or of a removed access rule, but no key that has only expired.
func (sn *Snapshot) KeyIsRevoked(t *task.Task) bool {
	if k := sn.Key(t.Submitter()); k != nil {
		return !k.Counts()
	}
	// All keys of teams are stored, and only revoked ones are ever dropped. Other keys may be in an htpasswd file.
	return t.SubmittedBy != ""
}

// Submitter returns the API key that asked for the delivery. If a team's delivery is older than
// LogVersionStopKey, it returns the team.
func (d *Delivery) Submitter() string { return cmp.Or(d.SubmittedBy, d.Owner) }

// stopWorkOf stops the work of an API key, or of all who have logged in under an access rule.
func (c *change) stopWorkOf(key string) {
	c.stopWork(func(submitter string) bool { return access.Covers(key, submitter) })
}

// stopWork cancels the tasks and batches of the chosen API keys, and removes their webhooks. The programs get no
// grace period, because whoever has stolen the key may have chosen a long one.
func (c *change) stopWork(isChosen func(key string) bool) {
	const reason = "cancelled because its key was revoked"
	c.silenceSchedulesOf(isChosen)
	for _, b := range valuesOf(c.batches.byID) {
		if isChosen(b.Template.Submitter()) {
			template := *b.Template
			template.Webhook = nil // also of a finished batch, whose retry would use it
			c.batches.change(b.ID()).Template = &template
			StopBatch{Batch: b.ID(), Outcome: task.Cancelled, Reason: reason}.apply(c)
		}
	}
	for _, t := range valuesOf(c.tasks) {
		if !isChosen(t.Submitter()) {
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
		if isChosen(d.Submitter()) {
			c.deliveries.remove(d.DeliveryID)
		}
	}
}
