package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"ecs/internal/task"
)

// Apply depends on these numbers.
const (
	keptRuns     = 20
	maxRunReason = 500 // bytes
)

// ErrNoSchedule refuses a command for a schedule that does not exist.
var ErrNoSchedule = &task.Error{Code: task.CodeNotFound, Message: "there is no such schedule; `ecsctl schedules ls` lists the names"}

// ChangeSchedule removes a schedule, or else pauses or resumes it.
type ChangeSchedule struct {
	Owner, Name    string
	Remove, Paused bool
	MissedAt       time.Time // as in Batch; it counts only with Remove
}

func (cmd ChangeSchedule) apply(c *change) Outcome {
	switch s := c.schedules.current().Find(cmd.Owner, cmd.Name); {
	case s == nil:
		return Outcome{Existed: true}
	case cmd.Remove:
		c.schedules.byName.Remove(s)
		c.noteMissed(s, cmd.MissedAt)
		c.releaseInput(s.Input.ID())
		c.stopUploads(s, c.nextSeq())
	default:
		next := *s
		next.Paused = cmd.Paused
		c.schedules.byName.Insert(&next)
	}
	return Outcome{}
}

// AdoptSchedule makes a schedule run with another key of its owner, and replaces its webhook.
type AdoptSchedule struct {
	Owner, Name string
	Input       task.ID // of the schedule that the proposer has checked against the quotas
	Key         string
	Webhook     []byte // encrypted; empty: none
}

func (cmd AdoptSchedule) apply(c *change) Outcome {
	s := c.schedules.current().Find(cmd.Owner, cmd.Name)
	switch {
	case c.logVersion < LogVersionKeyLifetimes:
		return Outcome{Err: ErrLogVersionPending("adopting a schedule")}
	case s == nil:
		return Outcome{Err: ErrNoSchedule}
	case s.Input.ID() != cmd.Input:
		return refuse(task.CodeStale, "the schedule has just been replaced; look at it, and try again")
	}
	if c.isRevoked(cmd.Key) {
		return refuse(task.CodeForbidden, "the key has just been revoked")
	}
	next, template := *s, *s.Input.Template
	template.SubmittedBy, template.Webhook = "", cmd.Webhook
	if cmd.Key != cmd.Owner {
		template.SubmittedBy = cmd.Key
	}
	next.Revision = c.nextSeq() // a run that was admitted for the earlier key must not start
	c.replaceTemplate(next, &template)
	return Outcome{}
}

// replaceTemplate stores a schedule with another template in its input.
func (c *change) replaceTemplate(s Schedule, template *task.Task) {
	input := *s.Input
	input.Template = template
	c.schedules.count(s.Input, -1)
	c.schedules.count(&input, 1)
	s.Input = &input
	c.schedules.byName.Insert(&s)
}

// SettleRun starts a run of a schedule, or records why it did not start. The same change advances the schedule and
// looks for an unfinished run, so no leader can repeat a due time, or let two runs overlap.
//
// A manual run settles no due time. If it cannot start, the command is refused and nothing is recorded.
type SettleRun struct {
	Owner, Name string
	Revision    uint64 // of the schedule that the proposer saw
	// Run has DueAt, and perhaps Until, Manual, Reason and Refused. Without DueAt, the command settles no due time,
	// but it ends DueTimes.Uncertain.
	Run Run
	// OvertakenBy is set if the due times were missed. It is the next due time, which has passed too.
	OvertakenBy time.Time
	// CatchUp means that a manual run is for the earlier time Run.DueAt.
	CatchUp bool
	// RewindTo is the proposer's time if the schedule is StoredAhead of it.
	RewindTo time.Time
	// Template and Quota are those of the run's batch. Template is nil if Run has a Reason.
	Template *task.Task
	Quota    int
}

func (cmd SettleRun) apply(c *change) Outcome {
	old := c.schedules.current().Find(cmd.Owner, cmd.Name)
	switch t := cmd.Template; {
	case old == nil:
		return Outcome{Err: ErrNoSchedule}
	case t == nil && cmd.Run.Manual, t != nil && t.Owner != cmd.Owner:
		return refuse(task.CodeBadRequest, "the run is malformed")
	case t != nil && (c.batchOrInput(t.ID) != nil || c.batchByKey(t.Owner, t.Key) != nil):
		return Outcome{Existed: true}
	case old.Revision != cmd.Revision:
		return refuse(task.CodeBusy, "the schedule has just changed; try again")
	}
	s, r := *old, cmd.Run
	if !cmd.RewindTo.IsZero() && s.StoredAhead(cmd.RewindTo) {
		s.DueTimes = DueTimes{Through: cmd.RewindTo}
	}
	if !r.Manual {
		if !r.DueAt.IsZero() && !s.settle(r, cmd.OvertakenBy) {
			return refuse(task.CodeStale, "the due time has been settled before")
		}
		s.Revision, s.Uncertain = c.nextSeq(), false
	}
	if !r.DueAt.IsZero() {
		if err := c.startRun(&s, &r, cmd); err != nil && r.Manual {
			return Outcome{Err: err}
		}
		if cmd.CatchUp {
			c.recordCatchUp(&s, r)
		} else {
			c.recordRun(&s, r)
		}
	}
	c.schedules.byName.Insert(&s)
	return Outcome{}
}

// startRun adds the batch of a run, if the command has one. It notes in r what has happened, also after an error.
func (c *change) startRun(s *Schedule, r *Run, cmd SettleRun) error {
	if cmd.Template == nil {
		return nil
	}
	var unfinished *Batch
	for b := range c.batchesNamed(s.Owner, s.Name) {
		if !b.Finished() && !b.Unscheduled {
			unfinished = b
		}
	}
	if r.Reason = s.WhySkip(r.Manual, unfinished); c.copyOf != "" {
		r.Reason = ReasonCopy
	}
	if r.Reason != "" {
		message := "the run did not start, because " + r.Reason
		if r.Reason != ReasonCopy && unfinished != nil && !unfinished.AwaitsResume() {
			message = fmt.Sprintf("the batch %s of %s is still running: wait for it, cancel it with "+
				"`ecsctl batch cancel %[1]s`, or store the schedule with --overlap", unfinished.ID(), s.Name)
		}
		return &task.Error{Code: task.CodeStale, Message: message}
	}
	asked := *s.Input
	asked.Template, asked.Quota, asked.Name, asked.Timing = cmd.Template, cmd.Quota, s.Name, nil
	asked.InputOf = s.Input.ID()
	if cmd.CatchUp {
		asked.CatchUpAt = r.DueAt
	}
	if s.Input.Template.StoredFiles != nil {
		asked.SharedFilesOf = s.Input.ID()
	}
	if err := c.beginBatch(asked.ID(), &asked, "").Err; err != nil {
		r.Reason, r.Refused = refusalOfRun(err), true
		return err
	}
	if c.logVersion >= LogVersionKeyLifetimes { // a key that only runs a schedule must not look unused
		NoteKeyUse{IDs: []string{cmd.Template.Submitter()}}.apply(c)
	}
	b := c.batches.change(asked.ID())
	b.InputOf, b.Pieces = s.Input.ID(), s.Input.Pieces
	if r.Batch, s.StartedSeq = b.ID(), b.Template.Seq; b.Finished() {
		r.Ends = itemEnds(b)
	}
	return nil
}

// refusalOfRun returns the reason to store for an error of beginBatch. The error's own text may change between releases,
// which would give their control nodes different states.
func refusalOfRun(err error) string {
	if refusal, ok := err.(*task.Error); ok && refusal.Code == task.CodeNoRoom {
		return "the cluster had no room for the run, because too many batches were unfinished or too many calls of webhooks were waiting"
	}
	return "the key, the quotas or the stored images of the owner did not allow the run; `ecsctl schedules start` tries again and prints the details"
}

// recordRun adds a run to the schedule's last runs, and calls the webhook if it did not start.
func (c *change) recordRun(s *Schedule, r Run) {
	r.Seq, r.Reason = c.nextSeq(), strings.ToValidUTF8(r.Reason[:min(len(r.Reason), maxRunReason)], "")
	t, earlier := s.Input.Template, s.Runs
	ceilings, _ := c.access.ceilings.Get([]byte(t.Owner))
	mayCall := len(t.Webhook) > 0 && c.copyOf == "" && MayUseWebhooks(ceilings) && c.refuseWebhook(t.Owner, t.Webhook) == nil
	if r.Batch == "" && !s.Paused && mayCall {
		d := c.newDelivery(t)
		d.Of, d.Name, d.Run = fmt.Sprintf("%s-%d", t.ID, r.DueAt.Unix()), s.Name, new(r)
		c.deliveries.add(d)
	}
	// Consecutive due times with the same reason share a record, so that they do not displace the runs that have started.
	if len(earlier) > 0 && r.Batch == "" && earlier[0].Reason == r.Reason && earlier[0].Last().Before(r.DueAt) {
		r.DueAt, r.Until, earlier = earlier[0].DueAt, r.Last(), earlier[1:]
	}
	s.Runs = slices.Concat([]Run{r}, earlier[:min(len(earlier), keptRuns-1)])
}

// recordCatchUp adds a run for an earlier time behind the records of later times.
func (c *change) recordCatchUp(s *Schedule, r Run) {
	r.Seq = c.nextSeq()
	i := 0
	for i < len(s.Runs) && s.Runs[i].Last().Truncate(time.Second).After(r.DueAt) {
		i++
	}
	all := slices.Concat(s.Runs[:i], []Run{r}, s.Runs[i:])
	s.Runs = all[:min(len(all), keptRuns)]
}

// noteEndOfRun keeps the outcome of a run or a retry that has just finished in the schedule that started the run.
func (c *change) noteEndOfRun(b *Batch) {
	s := *cmp.Or(c.schedules.current().Find(b.Template.Owner, b.Name), &Schedule{})
	batches := retryChain(c.batches.byID, b)
	run := batches[len(batches)-1]
	i := slices.IndexFunc(s.Runs, func(r Run) bool { return r.Batch == run.ID() })
	if i < 0 {
		return
	}
	s.Runs = slices.Clone(s.Runs)
	if c.logVersion >= LogVersionOneRetry && run != b {
		batches = batches[:1] // a retry has all items that were left, also if the chain lacks the retries that fixed others
	}
	if run == b {
		s.Runs[i].Ends = itemEnds(b)
	} else if c.logVersion >= LogVersionCatchUps && allSucceeded(batches) {
		s.Runs[i].Fixed = true
	}
	c.schedules.byName.Insert(&s)
}

// allSucceeded reports whether each retry in a chain has repeated all unsuccessful items, and the last one has none.
func allSucceeded(chain []*Batch) bool {
	repeated := 0
	for _, b := range chain {
		if b.Succeeded+repeated < b.Items {
			return false
		}
		repeated = b.Items
	}
	return true
}

// recoverSchedules marks the progress of all schedules as uncertain.
func (c *change) recoverSchedules() {
	for s := range c.before.schedules.All() {
		next := *s
		next.Uncertain = true
		c.schedules.byName.Insert(&next)
	}
}

// silenceSchedulesOf removes the webhooks from the schedules of the chosen API keys.
func (c *change) silenceSchedulesOf(isChosen func(key string) bool) {
	for _, s := range slices.Collect(c.schedules.current().All()) {
		if !isChosen(s.Input.Template.Submitter()) {
			continue
		}
		template := *s.Input.Template
		template.Webhook = nil
		c.replaceTemplate(*s, &template)
	}
}
