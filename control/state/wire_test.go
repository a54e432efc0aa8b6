package state_test

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/internal/version"
	ecsv1 "ecs/proto/ecs/v1"
)

func everyCommand() []state.Command {
	tok := task.AttemptID{Task: "t1", Attempt: 2, Epoch: 3}
	at := time.Date(2026, 1, 2, 3, 4, 5, 6, time.UTC)
	return []state.Command{
		state.Submit{Task: aTask("t1")},
		state.Register{Node: aNode("n1"), Running: []task.AttemptID{tok, {Task: "t2", Attempt: 1, Epoch: 9}}},
		state.Place{Decisions: []state.Decision{{Task: "t1", Attempt: 2, Node: "n1", Epoch: 3, Queued: 4}}},
		state.Progress{AttemptID: tok, Node: "n1", StartedAt: at},
		state.Finish{AttemptID: tok, Node: "n1", Result: task.Result{Outcome: task.Exited, ExitCode: 3}, Timings: task.Timings{Run: 5}},
		state.Stop{Task: "t1", Outcome: task.Cancelled, Reason: "why", Owner: "ann", Missed: true},
		state.SetHosts{Task: "t1", Owner: "ann", Hosts: []string{"a.example"}, After: 3},
		state.RevokePortLinks{Task: "t1"},
		state.SetHosts{Task: "t1", ReplaceRules: true, Rules: []task.HeaderRule{{Host: "a.example", Header: "A", Secrets: []string{"b"}, Sealed: []byte("s")}}},
		state.ChangeSchedule{Owner: "ann", Name: "a", Remove: true, Paused: true},
		state.SettleRun{Owner: "ann", Name: "a", Revision: 3, Run: state.Run{DueAt: aDueTime, Until: aDueTime.Add(1), Manual: true, Reason: "why", Refused: true},
			OvertakenBy: aDueTime.Add(2), Template: aTask(batchID(1)), Quota: 4},
		anInput(1, 2, "a"),
		state.SetSecret{Secret: state.Secret{Owner: "ann", Name: "A", Sealed: []byte("s"), Binding: state.Binding{Hosts: []string{"a.example"}, Header: "A: {}", BasicUser: "u"},
			Metadata: map[string]string{"a": "b"}, UpdatedBy: "k"}, ReplaceMetadata: true, OnlyNew: true, OnlyExisting: true},
		state.MoveDeadline{Task: "t1", Owner: "ann", In: time.Minute, OnlyLater: true},
		state.NoteStoredOutput{Task: "t1", Names: map[string]string{"stdout": "stdout-a"}},
		state.NoteSaved{AttemptID: task.AttemptID{Task: "a", Attempt: 1, Epoch: 2}, Digest: "d", Cause: task.PauseMove, Freeze: 3, At: at, Running: true},
		state.NoteSaveError{AttemptID: tok, Reason: "r"}, state.NoteRollbackTold{Task: "a", Attempt: 2},
		state.NotePauseError{AttemptID: task.AttemptID{Task: "a", Attempt: 1, Epoch: 2}, Reason: "r"},
		state.PostponePause{AttemptID: task.AttemptID{Task: "a", Attempt: 1, Epoch: 2}, In: time.Minute}, state.StopUnused{AttemptID: task.AttemptID{Task: "a", Attempt: 1, Epoch: 2}},
		state.PauseWaiting{Task: "a", After: 1},
		state.ResumeSandbox{Task: "a", After: 1, For: time.Hour, Repository: "r", Quota: 2, Ticket: 3},
		state.WithdrawResume{Task: "a", Ticket: 3}, state.KeepLastSave{AttemptID: tok, PauseLater: true},
		state.NotePauseAsked{AttemptID: tok}, state.CleanUp{Task: "a", Reason: "r", Grace: 1, KeepResumed: true},
		state.BeginBlob{ID: "image-a", Owner: "ann"}, state.LoseBlob{ID: "image-a"}, state.FindBlob{ID: "image-a"}, state.ForgetBlobs{IDs: []string{"image-a"}, OnlyUploads: true},
		state.FinishBlob{Blob: state.Blob{ID: "image-a", Owner: "ann", Digest: "d", Bytes: 1, Unpacked: 2, DiffID: "e", StoredDigest: "f", TarBytes: 3, Changes: true, Holes: 4, NeedsHoles: true, Layers: []string{"g"}, Platform: "linux/arm64"}},
		state.NameImage{ImageName: state.ImageName{Owner: "ann", Name: "n", Digest: "d", CreatedBy: "k", Task: "t"}}, state.RemoveImage{Owner: "ann", Name: "n"},
		state.NameImage{ImageName: state.ImageName{Template: state.Template{Build: "b", Recipe: "r", BuiltAt: at, CPUs: 1, MemoryMB: 2}}},
		state.RequestBuild{Owner: "ann", ID: "b", CreatedBy: "k", Names: []string{"n"}, CPUs: 1, MemoryMB: 2},
		state.StartBuild{Owner: "ann", ID: "b", Recipe: "r", Runner: "x", Force: true},
		state.ReportBuild{Owner: "ann", ID: "b", Task: "t1", From: 1, Lines: []state.BuildLine{{At: at, Text: "a"}}},
		state.EndBuild{Owner: "ann", ID: "b", Digest: "d", Failure: "why", FailedStep: "1"}, state.ExpireBuilds{Owner: "ann"},
		state.SetLogin{Login: state.Login{Owner: "ann", Registry: "r", Sealed: []byte("s"), CreatedBy: "k"}},
		state.NoteItemFiles{Batch: batchID(1), Bundle: task.Bundle{Name: "files-b", Bytes: 99, First: 2, Count: 3}},
		state.NoteStoredFiles{Of: "t1", Files: task.StoredFiles{Name: "files-a", Bytes: 7}},
		state.LoseNode{Node: "n1", Epoch: 3, Left: true, Lease: time.Second},
		state.LoseAttempt{AttemptID: tok, Reason: "why"},
		state.SetNode{Node: "n1", Drain: new(false), Unfit: new(""), Epoch: 3},
		state.SetNode{Node: "n1", Drain: new(true), Unfit: new("disk full"), Epoch: 3},
		state.SetNode{Node: "n1"},
		state.SetNode{Node: "n1", Epoch: 3, Description: &task.Node{Attributes: map[string]string{"label.a": "b"}, Version: "v2"}},
		state.Expire{Tasks: []task.ID{"t1", "t2"}},
		state.Forget{Tasks: []task.ID{"t1", "t2"}},
		state.Prewarm{Spec: task.Spec{Image: "busybox:1"}.WithDefaults(task.V2, true), Count: 3, Owner: "ann"},
		state.Resume{Tasks: []task.ID{"t1", "t2"}, Waited: []state.Waited{{Task: "t3", Attempt: 2}}},
		aBatch(1, 5),
		aPacedBatch(),
		state.ReleaseItems{Batch: batchID(1), Items: []task.ID{"a", "b"}},
		state.StartItems{Batch: batchID(1), First: 3, Items: []state.StartedItem{{Args: []string{"a"}, Env: []string{"A=1"}, Secrets: []byte("sealed"), StdinSize: 2,
			SecretEnvNames: []string{"S"}}}},
		state.UpdateBatch{Batch: batchID(1), Parallel: 2, Rate: new(0.0), Paused: new(false)},
		state.PinImage{Batch: batchID(1), Pin: task.ImagePin{Digest: "sha256:1", LocalID: "sha256:2"}},
		state.StopBatch{Batch: batchID(1), Outcome: task.Cancelled, Reason: "why"},
		state.ForgetBatches{Batches: []task.ID{batchID(1), batchID(2)}},
		state.Found{Cluster: "01cluster"},
		state.RemoveDeliveries{IDs: []state.DeliveryID{{Index: 7, Of: "t1"}, {Index: 9, Of: "t2"}}},
		state.ForgetNodes{Nodes: []state.GoneNode{{Node: "n1", Epoch: 7}, {Node: "n2", Epoch: 9}}},
		state.MoveOutputs{Moves: []state.MovedOutput{{Task: "t1", Attempt: 2, From: "n1", FromAddr: "n1:7451", To: "n2"}}},
		state.Submit{Task: aTask("t3"), Quota: 7},
		state.PutKey{Key: aKey("k1", access.Run), First: true},
		state.RevokeKey{ID: "k1", By: "k2"},
		state.UpdateKey{Key: aKey("k1", access.Run), Fields: []string{access.FieldRate}},
		state.PutToken{Token: access.Token{Hash: [32]byte{1}, Role: "agent", CreatedBy: "k1", ExpiresAt: at}},
		state.SpendToken{Hash: [32]byte{1}, Role: "agent", Node: "n1", Request: [32]byte{2}},
		state.RevokeCertificate{Certificate: access.Revoked{Serial: "ab", Node: "n1", RevokedBy: "k1", ExpiresAt: at}},
		state.RotateGossipKey{Old: gossipKey("g1"), New: gossipKey("g2"), Version: 7, By: "k1"},
		state.BeginBackup{ID: "b", Kind: state.BackupInStore, Key: "k"},
		state.AdvanceBackup{ID: "b", Index: 7, Complete: true, Bytes: 9, Missing: true, Checksum: "c"},
		state.ForgetBackups{IDs: []string{"b"}, Failure: "f", ReleaseResults: true},
		state.RotateSigningKey{Begin: "seed", Finish: time.Hour, Revoke: true},
		state.SetPools{Pools: task.Pools{aPool("large"), {Name: task.DefaultPool}}},
		state.NoteStore{Prepared: "url", Swept: "recovery"},
		state.ChangeSettings{Set: map[string]string{"a": "1"}, Unset: []string{"b"}, By: "k1"},
		state.NoteLocalSettings{Node: "c1", Members: []string{"c1"}, Settings: state.LocalSettings{Name: "m1", Values: map[string]string{"a": "2"}, Problem: "p", RPCAddr: "m1:7448"}},
		state.RevokeKey{ID: "k2", By: "k1", Stop: true},
		aRule("0123456789abcdef", "example.com"),
		state.SetBlock{Block: access.Block{Person: "ann", Lifted: true, Stopped: true, ChangedBy: "k1"}},
		state.RotateKey{ID: "k2", Hash: "h", Overlap: time.Hour, By: "k1", Proof: [32]byte{1}},
		state.ExpireKeys{},
		state.NoteKeyUse{IDs: []string{"k1", "k2"}},
		state.AdoptSchedule{Owner: "team:a", Name: "n", Input: "i", Key: "k1", Webhook: []byte("w")},
		state.Forget{Tasks: []task.ID{"t1"}, Early: true},
		state.NoteRead{Tasks: []task.ID{"t1", "t2"}},
		state.MoveResults{Batch: batchID(1), Bundle: task.Bundle{Name: "results-a", Bytes: 900, First: 2, Count: 4}, Records: 3, Staying: []task.ID{"t1"}},
		state.ConfirmGossipKey{Node: "n1", Version: 7},
		state.UseLogVersion{LogVersion: version.Log, Version: "v3"},
		state.AdvanceGossipKey{Version: 7, Step: state.RotationUse, Skipped: []string{"n1", "n2"}},
	}
}

func TestEveryCommandSurvivesEncoding(t *testing.T) {
	now := time.Date(2026, 3, 4, 5, 6, 7, 8, time.UTC)
	kinds := make(map[string]bool)
	for _, want := range everyCommand() {
		b, err := proto.Marshal(state.ToWire(want, now))
		if err != nil {
			t.Fatal(err)
		}
		var m ecsv1.Command
		if err := proto.Unmarshal(b, &m); err != nil {
			t.Fatal(err)
		}
		got, at, err := state.FromWire(&m)
		if err != nil || !at.Equal(now) || !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v at %v, %v\nwant %+v at %v", got, at, err, want, now)
		}
		kind := m.ProtoReflect().WhichOneof(m.ProtoReflect().Descriptor().Oneofs().Get(0))
		kinds[string(kind.Name())] = true
	}
	members := (&ecsv1.Command{}).ProtoReflect().Descriptor().Oneofs().Get(0).Fields()
	for i := range members.Len() {
		if name := string(members.Get(i).Name()); !kinds[name] {
			t.Errorf("command %s has no Go type", name)
		}
	}
}

func TestAnUnknownCommandIsAnError(t *testing.T) {
	for name, m := range map[string]*ecsv1.Command{"nil": nil, "empty": {}, "later": laterKind(t)} {
		if c, _, err := state.FromWire(m); err == nil {
			t.Errorf("%s: got %+v, want an error", name, c)
		}
	}
}

// laterKind returns a command of a kind that only a later version knows.
func laterKind(t testing.TB) *ecsv1.Command {
	var m ecsv1.Command
	if err := proto.Unmarshal([]byte{0x08, 0x01, 0xfa, 0x7f, 0x00}, &m); err != nil { // field 2047, no bytes
		t.Fatal(err)
	}
	return &m
}

func TestAnInvalidEntryChangesNothing(t *testing.T) {
	w := newWorld(t)
	w.submit("t1")
	good := state.ToWire(state.Submit{Task: aTask("t2")}, w.now)
	marshal := func(commands ...*ecsv1.Command) []byte {
		b, err := proto.Marshal(&ecsv1.Entry{Commands: commands})
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	crowd := make([]*ecsv1.Command, state.MaxCommands+1)
	for i := range crowd {
		crowd[i] = good
	}
	whole := marshal(good, good)
	for name, b := range map[string][]byte{
		"unknown kind last": marshal(good, laterKind(t)),
		"no bytes of it":    []byte("not an entry"),
		"cut":               whole[:len(whole)-1],
		"too many":          marshal(crowd...),
	} {
		before := w.sn()
		if out, err := w.store.Apply(9, b); err == nil || !strings.Contains(err.Error(), "apply entry 9") {
			t.Errorf("%s: got %v, %v, want an error that names the entry", name, out, err)
		}
		if w.sn() != before {
			t.Errorf("%s: the state was changed", name)
		}
	}
}

func TestEntriesAreAppliedOnlyOnce(t *testing.T) {
	w := newWorld(t)
	w.submit("t1")
	w.submit("t2")
	for _, index := range []uint64{0, 1, 2} {
		if _, err := w.store.Apply(index, w.log[0]); err == nil {
			t.Errorf("entry %d after 2: got no error", index)
		}
	}
	if _, err := w.store.Apply(7, w.log[0]); err != nil {
		t.Errorf("entry 7 after 2: got %v, want none: raft has entries of its own", err)
	}
}

func TestSequenceNumbersInAFullEntryAreDistinct(t *testing.T) {
	w := newWorld(t)
	commands := make([]state.Command, state.MaxCommands)
	for i := range commands {
		commands[i] = state.Submit{Task: aTask(task.ID(fmt.Sprint("t", i)))}
	}
	w.all(commands...)
	w.submit("last")
	before := ^uint64(0)
	n := 0
	for tk := range w.sn().Newest(0) {
		if tk.Seq >= before {
			t.Fatalf("seq %d is not below %d", tk.Seq, before)
		}
		before = tk.Seq
		n++
	}
	if want := state.MaxCommands + 1; n != want {
		t.Errorf("got %d tasks, want %d", n, want)
	}
}
