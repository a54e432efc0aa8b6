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
// or of a removed access rule, but no key that has only expired. Lifting a block does not help the earlier work,
// which would otherwise get the secrets that were replaced in the meantime.
func (sn *Snapshot) KeyIsRevoked(t *task.Task) bool {
	if k := sn.Key(t.Submitter()); k != nil {
		return !k.Counts() || sn.predatesBlock(t, k.Person())
	}
	// Only revoked keys are ever dropped, and then their work names them; see markWorkOf. Other keys may be in an
	// htpasswd file.
	return t.SubmittedBy != ""
}

// predatesBlock reports whether a task was submitted before the last change of a person's block. Nothing is submitted
// during a block, so the time at which it was lifted separates old work from new work.
func (sn *Snapshot) predatesBlock(t *task.Task, person string) bool {
	block, found := sn.blocks.Get([]byte(access.FoldName(person)))
	if !found {
		return false
	}
	submitted := t.SubmittedAt
	if b := sn.Batch(t.Batch); b != nil { // an item is as old as its batch
		submitted = b.Template.SubmittedAt
	}
	// A prewarm request has no time. It continues after a block, as a schedule does.
	return !submitted.IsZero() && submitted.Before(block.ChangedAt)
}

// peopleWithWork returns the folded names of those who have logged in and have unfinished tasks or batches.
func (c *change) peopleWithWork() map[string]bool {
	if c.logVersion < LogVersionEndedAccess {
		return nil
	}
	people := make(map[string]bool)
	add := func(t *task.Task) {
		if _, person, ok := access.SplitPersonKey(t.Submitter()); ok {
			people[access.FoldName(person)] = true
		}
	}
	for b := range c.openBatches() {
		add(b.Template)
	}
	for _, t := range valuesOf(c.tasks) {
		if t.State != task.Finished {
			add(t)
		}
	}
	return people
}

// markWorkOf sets SubmittedBy in the work of a revoked key that is about to be dropped, so that KeyIsRevoked does not
// take it for a key in an htpasswd file. The work of a team has that field already.
func (c *change) markWorkOf(k *access.Key) {
	if k.Team != "" || c.logVersion < LogVersionEndedAccess {
		return
	}
	for _, b := range valuesOf(c.batches.byID) {
		if b.Template.Owner == k.ID {
			template := *b.Template
			template.SubmittedBy = k.ID
			c.batches.change(b.ID()).Template = &template
		}
	}
	for _, t := range valuesOf(c.tasks) {
		if t.Owner == k.ID && t.State != task.Finished {
			marked := *t
			marked.SubmittedBy = k.ID
			c.put(t, &marked)
		}
	}
	c.prewarms = slices.Clone(c.prewarms) // snapshots share the old slice
	for i := range c.prewarms {
		if c.prewarms[i].Owner == k.ID {
			c.prewarms[i].SubmittedBy = k.ID
		}
	}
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
