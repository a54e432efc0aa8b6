package state

import (
	"bufio"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"iter"
	"runtime"
	"strings"

	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"ecs/internal/task"
	"ecs/internal/task/wire"
	"ecs/internal/version"
	ecsv1 "ecs/proto/ecs/v1"
)

// The formats of a snapshot's stream. Release 1.0.0 reads only formatWithoutLogVersion, and
// does not look for a log version in a snapshot. The state of a newer log version is therefore
// written in formatWithLogVersion, which that release refuses. Otherwise it would silently
// drop what it does not know.
const (
	formatWithoutLogVersion = 1 // for log version 2 and older
	formatWithLogVersion    = 2 // the header contains the log version
)

func (sn *Snapshot) format() uint32 {
	if sn.LogVersion() > version.FirstReleasedLog {
		return formatWithLogVersion
	}
	return formatWithoutLogVersion
}

// Write writes the whole state: a header, the nodes by ID, stored images and logins, the batches and then the inputs by ID, the schedules,
// the tasks by Seq, the prewarm requests by image, then keys, tokens, revoked certificates, blocked people,
// deliveries, usage, backups, secrets, and the gossip key ring with the nodes that confirmed it. Equal states give
// equal bytes. Write may run concurrently with Apply.
func (sn *Snapshot) Write(w io.Writer) error { return sn.WriteWithHistory(w, nil) }

// WriteWithHistory is like Write, but adds the records of package history if the log version allows them. They are no
// part of the state, because each control node counts them by its own clock.
func (sn *Snapshot) WriteWithHistory(w io.Writer, history []*ecsv1.OwnerHistory) error {
	if sn.LogVersion() < logVersionHistory {
		history = nil
	}
	out := bufio.NewWriterSize(yielding{w}, 64<<10)
	header := &ecsv1.SnapshotHeader{
		Format: sn.format(),
		Index:  sn.index,
		Nodes:  uint64(sn.nodes.Len()),
		Tasks:  uint64(sn.accepted.Len()),
		Wishes: uint64(len(sn.prewarms)),

		Cluster:     sn.cluster,
		Incarnation: sn.incarnation,
		Recovery:    sn.recovery,
		RecoveredAt: sn.recoveredAt,

		Keys:    uint64(sn.keysByID.Len()),
		Tokens:  uint64(sn.tokens.Len()),
		Revoked: uint64(sn.revoked.Len()),

		PersonBlocks: uint64(sn.blocks.Len()),

		Deliveries: uint64(sn.DeliveryCount()),

		GossipKeys:    sn.GossipKeys() != nil,
		GossipHolders: uint64(sn.holders.Len()),

		Rules:        sn.inUse.logVersion,
		RulesVersion: sn.inUse.version,

		BatchRecords: sn.countBatchRecords(),
		CopyOf:       sn.copyOf,
		Usage:        uint64(sn.usage.Len()),
		ImageRecords: sn.images.countRecords(),

		BackupRecords: uint64(len(sn.backups.All) + sn.held.Len()),
		BackupFailure: sn.backups.Failure,
		BackupPending: sn.backups.Pending,
		Secrets:       uint64(sn.secrets.byName.Len()),
		Schedules:     uint64(sn.schedules.byName.Len()),
		Histories:     uint64(len(history)),
		Pools:         wire.FromPools(sn.pools),
		SigningKeys:   fromSigningKeys(sn.signingKeys),
	}
	sn.settings.writeTo(header)
	if notes := sn.storeNotes; notes != (NoteStore{}) {
		header.StoreNotes = &ecsv1.NoteStore{Prepared: notes.Prepared, Swept: notes.Swept}
	}
	records := recordWriter{out: out}
	records.write(&ecsv1.SnapshotRecord{Kind: &ecsv1.SnapshotRecord_Header{Header: header}})
	for _, m := range history {
		records.write(&ecsv1.SnapshotRecord{Kind: &ecsv1.SnapshotRecord_History{History: m}})
	}
	for n := range sn.Nodes() {
		records.write(&ecsv1.SnapshotRecord{Kind: &ecsv1.SnapshotRecord_Node{Node: wire.FromNode(n)}})
	}
	for m := range sn.images.records() {
		records.write(m)
	}
	for b := range sn.BatchesAndInputs() {
		records.writeBatch(b)
	}
	sn.schedules.write(&records)
	for a := range sn.accepted.Scan {
		if records.err != nil {
			break
		}
		if p, ok := sn.packed.Get(packedTask{id: a.id}); ok {
			records.writePacked(p)
		} else {
			records.write(&ecsv1.SnapshotRecord{Kind: &ecsv1.SnapshotRecord_Task{Task: wire.FromTask(sn.byFixedID(a.id))}})
		}
	}
	for _, w := range sn.prewarms {
		records.write(&ecsv1.SnapshotRecord{Kind: &ecsv1.SnapshotRecord_Wish{Wish: FromPrewarm(w)}})
	}
	for _, part := range []iter.Seq[*ecsv1.SnapshotRecord]{sn.accessRecord.records(), sn.deliveries.records(), sn.usageRecords(), sn.backupRecords(), sn.secrets.records(), sn.gossipRecord.records()} {
		for m := range part {
			records.write(m)
		}
	}
	if err := cmp.Or(records.err, out.Flush()); err != nil {
		return fmt.Errorf("write snapshot %d: %w", sn.index, err)
	}
	return nil
}

// recordWriter writes the records of a snapshot. It does nothing after its first error.
type recordWriter struct {
	out *bufio.Writer
	err error
}

func (w *recordWriter) write(m *ecsv1.SnapshotRecord) {
	if w.err == nil {
		_, w.err = protodelim.MarshalOptions{MarshalOptions: proto.MarshalOptions{Deterministic: true}}.MarshalTo(w.out, m)
	}
}

// taskField is the number of the field task in a SnapshotRecord.
const taskField = 3

// writePacked writes the same bytes as write would for the task, but does not unmarshal it. That
// leaves no garbage, and is several times as fast.
func (w *recordWriter) writePacked(p packedTask) {
	b := protowire.AppendVarint(w.out.AvailableBuffer(), uint64(protowire.SizeTag(taskField)+protowire.SizeBytes(len(p.message))))
	b = protowire.AppendBytes(protowire.AppendTag(b, taskField, protowire.BytesType), p.message)
	_, w.err = w.out.Write(b)
}

// yielding lets other goroutines run after each write. On a node with one thread, requests
// would otherwise wait for some 200 ms while a snapshot of 100,000 tasks is written.
type yielding struct{ io.Writer }

func (y yielding) Write(p []byte) (int, error) {
	n, err := y.Writer.Write(p)
	runtime.Gosched()
	return n, err
}

// Hash is the SHA-256 of the output of Write. Replicas with the same index have the same
// hash. It reads the whole state.
func (sn *Snapshot) Hash() [32]byte {
	h := sha256.New()
	if err := sn.Write(h); err != nil {
		panic(err) // impossible: writing to a hash and marshalling a record do not fail
	}
	return [32]byte(h.Sum(nil))
}

// Restore replaces the whole state by what Write wrote, and wakes all watchers. On an
// error nothing has changed.
func (s *Store) Restore(r io.Reader) error {
	c := newChange(s.latest.Load(), newIndexes(), s.limits, 0)
	c.counts, c.prewarms = Counts{}, nil
	// Delete within the old trees, instead of creating new ones, to wake their watchers.
	c.tasks.Clear()
	c.on.Clear()
	c.batches.byID.Clear()
	c.access.clear()
	c.gossip.clear()
	c.deliveries = noDeliveries()
	if err := c.read(bufio.NewReaderSize(r, 64<<10)); err != nil {
		return fmt.Errorf("restore snapshot: %w", err)
	}
	after, notify := c.commit()
	s.indexes = c.indexes
	s.latest.Store(after)
	notify()
	return nil
}

func (c *change) read(r *bufio.Reader) error {
	var first ecsv1.SnapshotRecord
	if err := protodelim.UnmarshalFrom(r, &first); err != nil {
		return fmt.Errorf("header: %w", err)
	}
	header := first.GetHeader()
	switch logVersion := header.GetRules(); {
	case logVersion > version.Log:
		return errTooOld(logVersion, header.GetRulesVersion())
	case header.GetFormat() < formatWithoutLogVersion || header.GetFormat() > formatWithLogVersion:
		return fmt.Errorf("header: format %d, but this version (%s) reads formats up to %d: install a later version on this node",
			header.GetFormat(), version.String(), formatWithLogVersion)
	}
	c.inUse = logVersionInUse{logVersion: header.GetRules(), version: header.GetRulesVersion()}
	c.index = header.GetIndex()
	c.cluster, c.incarnation, c.recovery = header.GetCluster(), header.GetIncarnation(), header.GetRecovery()
	c.recoveredAt, c.copyOf, c.settings = header.GetRecoveredAt(), header.GetCopyOf(), settingsOf(header)
	c.storeNotes = NoteStore{Prepared: header.GetStoreNotes().GetPrepared(), Swept: header.GetStoreNotes().GetSwept()}
	c.pools = wire.ToPools(header.GetPools())
	c.signingKeys = toSigningKeys(header.GetSigningKeys())
	c.backups.Failure = header.GetBackupFailure()
	c.backups.Pending = header.GetBackupPending()
	if n := header.GetWishes(); n > MaxPrewarms {
		return fmt.Errorf("%d prewarm requests, at most %d are allowed", n, MaxPrewarms)
	}
	for _, part := range []struct {
		count uint64
		what  string
		take  func(*ecsv1.SnapshotRecord) error
	}{
		{header.GetHistories(), "history", c.readHistory},
		{header.GetNodes(), "node", c.readNode},
		{header.GetImageRecords(), "record of an image or of registry credentials", c.readImageRecord},
		{header.GetBatchRecords(), "record of a batch", c.batches.reader()},
		{header.GetSchedules(), "schedule", c.readSchedule},
		{header.GetTasks(), "task", c.readTask},
		{header.GetWishes(), "prewarm request", c.readPrewarm},
		{header.GetKeys(), "key", c.readKey},
		{header.GetTokens(), "token", c.readToken},
		{header.GetRevoked(), "revoked certificate", c.readRevoked},
		{header.GetPersonBlocks(), "block of a person", c.readBlock},
		{header.GetDeliveries(), "delivery", c.readDelivery},
		{header.GetUsage(), "day of usage", c.readUsage},
		{header.GetBackupRecords(), "record of a backup", c.readBackupRecord},
		{header.GetSecrets(), "secret", c.readSecret},
	} {
		if err := readRecords(r, part.count, part.what, part.take); err != nil {
			return err
		}
	}
	for _, b := range valuesOf(c.batches.byID) {
		c.batchIndex.add(b)
		c.countStored(b.Template.Owner, b.storedBytes())
		if isCompleteInput(b) {
			c.takeInput(b)
		} else if !b.Finished() {
			c.useImage(b.Template, 1)
		}
	}
	if err := c.readGossipKeys(r, header); err != nil {
		return err
	}
	switch _, err := r.ReadByte(); {
	case err == nil:
		return errors.New("unexpected data after the last record")
	case !errors.Is(err, io.EOF):
		return err
	}
	return nil
}

// readRecords reads count records and passes each to take. what names them in errors.
func readRecords(r *bufio.Reader, count uint64, what string, take func(*ecsv1.SnapshotRecord) error) error {
	for i := range count {
		var m ecsv1.SnapshotRecord
		err := protodelim.UnmarshalFrom(r, &m)
		if err == nil {
			err = take(&m)
		}
		if err != nil {
			return fmt.Errorf("%s %d of %d: %w", what, i+1, count, err)
		}
	}
	return nil
}

func (c *change) readHistory(m *ecsv1.SnapshotRecord) error {
	if m.GetHistory() == nil {
		return fmt.Errorf("unexpected record %T", m.GetKind())
	}
	c.history = append(c.history, m.GetHistory())
	return nil
}

// History returns the records of WriteWithHistory. Only the state directly after Restore has them.
func (sn *Snapshot) History() []*ecsv1.OwnerHistory { return sn.history }

func (c *change) readPrewarm(m *ecsv1.SnapshotRecord) error {
	w := toPrewarm(m.GetWish())
	switch last := len(c.prewarms) - 1; {
	case m.GetWish() == nil:
		return fmt.Errorf("unexpected record %T", m.GetKind())
	case w.Spec.Image == "" || w.Count == 0 || w.Count > MaxPrewarmCount:
		return fmt.Errorf("%d containers of image %q", w.Count, w.Spec.Image)
	case last >= 0 && byImageAndOwner(w, c.prewarms[last]) <= 0:
		return fmt.Errorf("image %q follows %q", w.Spec.Image, c.prewarms[last].Spec.Image)
	}
	c.prewarms = append(c.prewarms, w)
	return nil
}

func (c *change) readNode(m *ecsv1.SnapshotRecord) error {
	n := wire.ToNode(m.GetNode())
	switch {
	case n == nil:
		return fmt.Errorf("unexpected record %T", m.GetKind())
	case !validNodeID(n.ID):
		return fmt.Errorf("invalid node id %q", n.ID)
	case c.node(n.ID) != nil:
		return fmt.Errorf("node %s appears twice", n.ID)
	}
	c.putNode(n)
	return nil
}

func (c *change) readTask(m *ecsv1.SnapshotRecord) error {
	t := wire.ToTask(m.GetTask())
	if t == nil {
		return fmt.Errorf("unexpected record %T", m.GetKind())
	}
	if err := c.validate(t); err != nil {
		return fmt.Errorf("task %s: %w", t.ID, err)
	}
	if last, _ := c.accepted.Current().Max(); t.Seq <= last.seq {
		return fmt.Errorf("task %s: seq %d follows %d", t.ID, t.Seq, last.seq)
	}
	c.add(t)
	return nil
}

// validate checks what the rest of this package relies on.
func (c *change) validate(t *task.Task) error {
	switch {
	case t.ID == "" || c.task(t.ID) != nil:
		return errors.New("its id is empty or used by another task")
	case t.Key != "" && c.byKey(t.Owner, t.Key) != nil:
		return errors.New("another task has its idempotency key")
	case t.State < task.Pending || t.State > task.Finished:
		return fmt.Errorf("unknown state %d", t.State)
	case t.BackingOff && (t.State != task.Pending || t.RetryAt().IsZero()):
		return fmt.Errorf("it is in state %s and backs off, but has no time for its retry", t.State)
	case t.Held() && (t.State != task.Pending || t.Batch == "" || t.BackingOff || t.Paused != nil):
		return fmt.Errorf("it is in state %s and held, but is not an item that waits for a node", t.State)
	case t.Paused != nil && (t.State != task.Pending || t.Saved == nil || len(t.Attempts) == 0):
		return fmt.Errorf("it is in state %s and paused, or is paused without saved files", t.State)
	case (t.State == task.Finished) != (t.Result != nil):
		return fmt.Errorf("state %s, has a result: %v", t.State, t.Result != nil)
	case t.Batch != "" && t.State != task.Finished && !c.batches.get(t.Batch).hasStarted(t.ID):
		return fmt.Errorf("it is not an item that its batch %s has started", t.Batch)
	case t.State != task.Assigned && t.State != task.Running:
		return nil
	}
	live := t.Live()
	if live == nil {
		return fmt.Errorf("state %s without an attempt", t.State)
	}
	if c.node(live.Node) == nil {
		return fmt.Errorf("its node %q is unknown", live.Node)
	}
	return nil
}

func validNodeID(id task.NodeID) bool { return id != "" && !strings.ContainsRune(string(id), 0) }
