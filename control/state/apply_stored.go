package state

import (
	"cmp"

	"ecs/internal/task"
)

// NoteStoredOutput records that the object store now has the streams of an ended attempt that were only
// on an agent. A stream without a name was lost before it could be copied.
type NoteStoredOutput struct {
	Task    task.ID
	Attempt int               // 0: that of the task's result
	Names   map[string]string // in the store, by the name of the stream
}

func (cmd NoteStoredOutput) apply(c *change) Outcome {
	t := c.task(cmd.Task)
	held := t
	if cmd.Attempt != 0 {
		held = t.OutputOf(cmd.Attempt)
	}
	if c.logVersion < LogVersionObjectStore || held == nil || held.Result == nil || !held.Result.AwaitsCopy() {
		return Outcome{Existed: true}
	}
	result := *held.Result
	result.NotStored = ""
	for _, stream := range result.OnlyOnAgent() {
		switch name := cmd.Names[stream]; {
		case name == "":
			result.NotStored = "its agent lost it before the object store accepted it"
		case stream == task.StreamOutputs:
			files := *result.Outputs
			files.Stored, result.Outputs = name, &files
		default:
			result.Stream(stream).Stored = name
		}
	}
	// An attached client may still fetch the rest of a truncated stream from the agent.
	if result.NotStored != "" || !result.Stdout.Truncated && !result.Stderr.Truncated {
		result.OutputAddr, result.OutputNode = "", ""
	}
	c.put(t, withOutput(t, &result))
	return Outcome{Ended: []task.ID{t.ID}}
}

// mayHaveObjects reports whether a finished task is likely to have a folder in the object store. An
// attempt that was lost or repeated may have left objects that the record does not name.
func mayHaveObjects(t *task.Task) bool {
	return t.StoredFiles != nil || len(t.Attempts) > 1 || len(t.Attempts) == 1 && t.Attempts[0].Output != nil ||
		t.Result != nil && (t.Result.UsesStore() || t.Result.NotStored != "" || t.Result.Outcome.Infrastructure())
}

// Forgotten returns the folders in the object store that neither a record nor a backup needs
// since the log entry of this snapshot. The result of ItemsOf stands for all items of a batch.
func (sn *Snapshot) Forgotten() []task.ID { return sn.forgotten }

// NoteStore changes the cluster's notes on its object store. An empty field changes nothing.
type NoteStore struct {
	Prepared string // the URL of the store in which the cluster's directory has been created
	Swept    string // the recovery after which an operator has allowed the deletion of unknown objects
}

func (cmd NoteStore) apply(c *change) Outcome {
	if c.logVersion < LogVersionCopies {
		return Outcome{Err: ErrLogVersionPending("a note on the object store")}
	}
	c.storeNotes = NoteStore{Prepared: cmp.Or(cmd.Prepared, c.storeNotes.Prepared), Swept: cmp.Or(cmd.Swept, c.storeNotes.Swept)}
	return Outcome{}
}

// StoreNotes returns the latest values that NoteStore has set.
func (sn *Snapshot) StoreNotes() NoteStore { return sn.storeNotes }
