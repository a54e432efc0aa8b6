package state

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"

	"ecs/control/state/tree"
	"ecs/internal/task"
)

// StoreBatch stores pieces of a batch. A batch can be larger than a log entry, so it may take
// several of these commands, and only the first has Begin. Its items start after the last.
//
// If an earlier batch has the idempotency key and the body of Begin, nothing is stored, unless that
// batch is incomplete. Its request has failed then, and the new batch replaces it.
type StoreBatch struct {
	ID     task.ID
	Begin  *Batch // only the fields up to PieceBytes, and ItemFilesOf, count, but not Image
	First  int    // how many pieces come before these
	Pieces []Piece
	// After is for a Begin that is a retry. It is the last of Snapshot.RetriesAfter when the proposer chose the items.
	After task.ID
}

// ErrBatchReplaced refuses the pieces of a batch that has been replaced while they were stored.
var ErrBatchReplaced = &task.Error{Code: task.CodeUnknown, Message: "another request with the same Idempotency-Key is storing the batch; repeat this one to get it"}

// StartItems turns the next items of a batch into waiting tasks, as many of them as the batch and
// the queue allow. The same change counts them as started, so no leader skips or repeats one.
type StartItems struct {
	Batch task.ID
	First int // the index of the first of Items
	Items []StartedItem
}

// StartedItem is what the task of an item has of its own.
type StartedItem struct {
	Args, Env []string
	// Secrets has its encrypted input and secret variables, or is nil if it has neither.
	Secrets []byte
	// StdinSize counts only with Secrets. If it is above 0 although they have no input, the item reads that of the batch.
	StdinSize      int64
	SecretEnvNames []string // of the variables in Secrets
}

// StopBatch ends the items of a batch that have not started, with the given outcome. With
// task.Cancelled it also cancels those that have.
type StopBatch struct {
	Batch   task.ID
	Outcome task.Outcome
	Reason  string // for people
	// Waiting also ends the items that have become tasks but have no node, with the same outcome.
	Waiting bool
}

// ForgetBatches removes batches that have finished or are incomplete. Their tasks stay, and so do
// the batches of Snapshot.FilesToCopy.
type ForgetBatches struct {
	Batches []task.ID
}

// batchChange collects the changes of batches in one log entry.
type batchChange struct {
	byID       tree.Txn[*Batch]
	copies     map[task.ID]*Batch // the batches that no snapshot shares yet
	halting    []*Batch           // see haltBatches
	unbalanced []*Batch           // see balanceBatches
}

func (x *batchChange) get(id task.ID) *Batch {
	b, _ := x.byID.Get([]byte(id))
	return b
}

// put stores a batch that the caller may go on changing until the end of the log entry.
func (x *batchChange) put(b *Batch) {
	if x.copies == nil {
		x.copies = make(map[task.ID]*Batch)
	}
	x.copies[b.ID()] = b
	x.byID.Insert([]byte(b.ID()), b)
}

// change returns a batch that the caller may change, or nil.
func (x *batchChange) change(id task.ID) *Batch {
	if b := x.copies[id]; b != nil {
		return b
	}
	shared := x.get(id)
	if shared == nil {
		return nil
	}
	b := *shared
	x.put(&b)
	return &b
}

func (c *change) removeBatch(id task.ID) {
	delete(c.batches.copies, id)
	if b, had := c.batches.byID.Delete([]byte(id)); had {
		c.batchIndex.remove(b)
		c.giveUp(folderOf(id, b.Template)) // also for the objects of uploads that no command has recorded
		c.releaseResults(b)
		if !b.Finished() {
			c.useImage(b.Template, -1)
		}
		c.countStored(b.Template.Owner, -b.storedBytes())
		c.releaseInput(cmp.Or(b.SharedFilesOf, b.ItemFilesOf))
	}
}

func (cmd StoreBatch) apply(c *change) Outcome {
	if c.schedules.current().Input(cmd.ID) != nil {
		return Outcome{Existed: true}
	}
	if cmd.Begin != nil && c.batches.get(cmd.ID) == nil {
		if out := c.beginBatch(cmd.ID, cmd.Begin, cmd.After); out.Err != nil || out.Existed {
			return out
		}
	}
	b := c.batches.get(cmd.ID)
	switch {
	case b == nil:
		return Outcome{Err: ErrBatchReplaced}
	case cmd.First < len(b.Pieces) || b.StopAs != "":
		return Outcome{Existed: true}
	case cmd.First > len(b.Pieces) || cmd.First+len(cmd.Pieces) > b.PieceCount:
		return refuse(task.CodeBadRequest, "the pieces are not the next ones of their batch")
	}
	b = c.batches.change(cmd.ID)
	b.Pieces, b.StoredAt = append(b.Pieces, cmd.Pieces...), c.now
	return c.adoptInput(b)
}

// beginBatch adds a batch without pieces. after is StoreBatch.After.
func (c *change) beginBatch(id task.ID, asked *Batch, after task.ID) Outcome {
	if c.logVersion < LogVersionBatches {
		return Outcome{Err: ErrLogVersionPending("a batch")}
	}
	if err := asked.validate(); err != nil || asked.ID() != id {
		return refuse(task.CodeBadRequest, "the batch is malformed")
	}
	if err := asked.RefuseTooNew(c.logVersion); err != nil {
		return Outcome{Err: err}
	}
	t := *asked.Template
	known := c.batchByKey(t.Owner, t.Key)
	switch {
	case known == nil:
	case !bytes.Equal(known.Template.BodyMAC, t.BodyMAC):
		return Outcome{Err: known.KeyConflict()}
	case !known.Uploading():
		return Outcome{Existed: true}
	default:
		c.removeBatch(known.ID())
	}
	if err := c.refuseSecondRetry(asked, after); err != nil {
		return Outcome{Err: err}
	}
	if err := c.refuseItemFiles(asked); err != nil {
		return Outcome{Err: err}
	}
	if err := c.refuseForbidden(&t); err != nil {
		return Outcome{Err: err}
	}
	if err := c.resolveImage(&t); err != nil {
		return Outcome{Err: err}
	}
	if err := c.refuseWebhook(t.Owner, t.Webhook); err != nil {
		return Outcome{Err: err}
	}
	t.Seq, t.SubmittedAt, t.Repository, t.StoredFiles = c.nextSeq(), c.now, "", nil
	b := &Batch{Template: &t, Items: asked.Items, Parallel: asked.Parallel, Quota: asked.Quota, RetryOf: asked.RetryOf,
		Rate: asked.Rate, Halt: asked.Halt, OriginalItems: asked.OriginalItems, Name: asked.Name, Columns: asked.Columns, Timing: asked.Timing,
		PieceCount: asked.PieceCount, PieceBytes: asked.PieceBytes, ItemFilesOf: asked.ItemFilesOf, SharedFilesOf: asked.SharedFilesOf, StoredAt: c.now}
	if c.logVersion >= LogVersionReadBack {
		b.Pattern = asked.Pattern
	}
	if c.logVersion >= LogVersionTimeZones {
		b.TimeZone = asked.TimeZone
	}
	if c.logVersion >= LogVersionOwnSchedules {
		b.Unscheduled = c.isUnscheduled(asked)
	}
	if b.Timing != nil {
		if err := c.refuseInput(b); err != nil {
			return Outcome{Err: err}
		}
	}
	displaced, err := c.findRoomForBatch(b)
	if err != nil {
		return Outcome{Err: err}
	}
	b.CatchUpAt = asked.CatchUpAt
	c.supersede(b)
	c.batches.put(b)
	c.batchIndex.add(b)
	for _, id := range displaced { // only now, because b may need an input that would go with one of them
		c.removeBatch(id)
	}
	c.useImage(&t, 1)
	if b.Items == 0 {
		c.finishBatch(b)
	}
	return Outcome{}
}

// RefuseTooNew returns an error if the batch has a field that the log version does not have.
func (b *Batch) RefuseTooNew(logVersion uint32) error {
	switch {
	case logVersion < LogVersionWholeBatches && (b.Rate != 0 || b.Halt != Halt{}):
		return ErrLogVersionPending("a batch with rate or halt")
	case logVersion >= LogVersionSchedules:
	case b.Timing != nil:
		return ErrLogVersionPending("a schedule")
	case b.Name != "":
		return ErrLogVersionPending("a batch with a name")
	case b.Items == 0:
		return ErrLogVersionPending("a batch without items")
	case len(b.Columns) > 0:
		return ErrLogVersionPending("a batch with the columns of its table")
	}
	return nil
}

func (cmd StartItems) apply(c *change) Outcome {
	if b := c.batches.get(cmd.Batch); b == nil || b.Started != cmd.First {
		return Outcome{Existed: true}
	}
	for _, item := range cmd.Items {
		b := c.batches.get(cmd.Batch)
		t := b.taskOf(b.Started, item)
		c.isolate(t)
		queue := c.occupied(t.Owner)
		if b.Startable() <= 0 || c.spare == 0 || c.task(t.ID) != nil || queue.refuseRetries(b.Quota) != nil || queue.refuseWaiting(t, b.Quota) != nil {
			break
		}
		t.Seq, t.SubmittedAt = c.nextSeq(), c.now
		c.ordinal, c.spare = c.ordinal+1, c.spare-1 // each task needs a Seq of its own
		c.batches.change(cmd.Batch).Started++
		c.add(t)
	}
	return Outcome{}
}

// taskOf returns the new task of an item.
func (b *Batch) taskOf(index int, item StartedItem) *task.Task {
	from := b.Template
	t := &task.Task{ID: b.ItemID(index), Batch: b.ID(), CID: from.CID, Trace: from.Trace, Owner: from.Owner, SubmittedBy: from.SubmittedBy,
		API: from.API, Spec: from.Spec, State: task.Pending}
	s := &t.Spec
	s.Command = slices.Concat(s.Command, item.Args)
	if len(item.Env)+len(item.SecretEnvNames) > 0 {
		own := make(map[string]bool, len(item.Env))
		for _, v := range slices.Concat(item.Env, item.SecretEnvNames) {
			own[variableName(v)] = true
		}
		replaced := func(v string) bool { return own[variableName(v)] }
		s.Env = append(slices.DeleteFunc(slices.Clone(s.Env), replaced), item.Env...)
		if len(item.SecretEnvNames) > 0 {
			s.SecretEnvNames = append(slices.DeleteFunc(slices.Clone(s.SecretEnvNames), replaced), item.SecretEnvNames...)
		}
	}
	if s.Secrets = item.Secrets; item.Secrets != nil {
		s.StdinSize = item.StdinSize
	}
	// The leader sends the files of the batch and of the item to each attempt, as a caller would.
	s.AwaitFiles, s.FilesTarSize = s.AwaitFiles || s.FilesTarSize > 0 || b.ItemFilesOf != "", 0
	return t
}

func variableName(variable string) string {
	name, _, _ := strings.Cut(variable, "=")
	return name
}

func (cmd StopBatch) apply(c *change) Outcome {
	b := c.batches.get(cmd.Batch)
	switch {
	case !slices.Contains(allOutcomes, cmd.Outcome):
		return refuse(task.CodeBadRequest, fmt.Sprintf("%q is not an outcome", cmd.Outcome))
	case b == nil:
		return refuse(task.CodeNotFound, "there is no such batch")
	case b.Finished():
		return Outcome{Existed: true}
	}
	if b = c.batches.change(cmd.Batch); b.StopAs == "" {
		c.endUnstarted(b, cmd.Outcome, cmd.Reason)
	}
	if cmd.Outcome == task.Cancelled {
		b.CancelledAfterHalt = b.Halted
		for _, t := range slices.Collect(openItems(c.tasks, b)) {
			Stop{Task: t.ID, Outcome: task.Cancelled, Reason: cmd.Reason}.apply(c)
		}
	}
	if cmd.Waiting && c.logVersion >= LogVersionEndedAccess {
		c.endWaiting(b, cmd.Outcome, cmd.Reason)
	}
	return Outcome{}
}

// endWaiting ends the items of a batch that are pending tasks.
func (c *change) endWaiting(b *Batch, outcome task.Outcome, reason string) {
	for _, t := range slices.Collect(openItems(c.tasks, b)) {
		if t.State == task.Pending {
			next := *t
			c.finish(&next, task.Result{Outcome: outcome, Reason: reason, Attempt: t.LastAttempt()})
			c.put(t, &next)
		}
	}
}

// endUnstarted stops a batch, and ends the items that have not become tasks.
func (c *change) endUnstarted(b *Batch, outcome task.Outcome, reason string) {
	b.StopAs, b.StopReason = outcome, reason
	unstarted := newEnd(0, &task.Result{Outcome: outcome})
	for index := b.Started; index < b.Items; index++ {
		c.addEnd(b, unstarted|End(index))
	}
}

// endItem records the end of a task in its batch, if it has one.
func (c *change) endItem(t *task.Task) {
	if t.Batch == "" {
		return
	}
	b := c.batches.change(t.Batch)
	index, _ := b.IndexOf(t.ID)
	c.addEnd(b, newEnd(index, t.Result))
	c.batches.noteImbalance(b)
	if b.mustHalt() {
		c.batches.halting = append(c.batches.halting, b)
	}
}

// addEnd records the end of an item, and finishes the batch with its last.
func (c *change) addEnd(b *Batch, e End) {
	if b.addEnd(e); b.Finished() {
		c.finishBatch(b)
	}
}

func (c *change) finishBatch(b *Batch) {
	b.FinishedAt = c.now
	c.batchIndex.open.Remove(b.ID())
	c.deliverBatch(b)
	c.noteEndOfRun(b)
	c.useImage(b.Template, -1)
}

// countItem counts a task of a batch that enters (sign 1) or leaves (sign -1) its state.
func (c *change) countItem(t *task.Task, sign int) {
	switch {
	case t.Batch == "" || t.BackingOff || t.State == task.Finished:
	case t.Held():
		c.batches.change(t.Batch).Held += sign
	case t.State == task.Pending:
		b := c.batches.change(t.Batch)
		b.Queued += sign
		c.batches.noteImbalance(b)
	default:
		b := c.batches.change(t.Batch)
		b.Running += sign
		c.batches.noteImbalance(b)
	}
}

func (cmd ForgetBatches) apply(c *change) Outcome {
	needed := filesToCopy(c.openBatches())
	for _, id := range cmd.Batches {
		if b := c.batches.get(id); b != nil && !needed[id] && (b.Finished() || b.Uploading()) {
			c.removeBatch(id)
		}
	}
	return Outcome{}
}
