package api

import "time"

// Limits on batches.
const (
	// MaxBatchItems is how many items a batch may have.
	MaxBatchItems = 1_000_000
	// MaxBatchBody is the largest request that submits a batch, in bytes. Each of its lines may have
	// MaxBodyV2 bytes, not counting the task's files_tar.
	MaxBatchBody = 1 << 30
	// MaxBatchFiles is the largest FilesTar of a batch's task, in bytes.
	MaxBatchFiles = 32 << 20
	// MaxBatchParallel is the highest BatchRequest.Parallel, and its default.
	MaxBatchParallel = 10_000
	// MaxBatchResults is how many results one page has at most.
	MaxBatchResults = 1000
)

// BatchType is the media type of a request that submits a batch: one JSON object on each line.
const BatchType = "application/x-ndjson"

// BatchRequest is the first line of the body of POST /v2/batches. Each further line is a BatchItem.
type BatchRequest struct {
	// Task is what all items have in common. It can't have OpenStdin, Idle or Webhook. Its FilesTar may
	// have up to MaxBatchFiles bytes, and is stored once. AwaitFiles needs a cluster with an object store; see
	// Client.SendBatchFiles.
	Task TaskRequest `json:"task"`
	// Parallel is how many items may be unfinished tasks at once. Zero: MaxBatchParallel.
	Parallel int `json:"parallel,omitzero"`
	// Webhook is called once, when the batch has finished.
	Webhook *Webhook `json:"webhook,omitempty"`
}

// BatchItem is what one task of a batch has of its own.
type BatchItem struct {
	Args  []string `json:"args,omitempty"`  // appended to the task's Command
	Env   []string `json:"env,omitempty"`   // KEY=value; replaces the task's variable of that name
	Stdin *Content `json:"stdin,omitempty"` // replaces the task's Stdin
}

// The states of a batch.
const (
	BatchUploading = "uploading" // the cluster has not stored all items and files yet, and runs no item
	BatchRunning   = "running"
	BatchFinished  = "finished" // every item has its result
)

// Batch is a batch as the service returns it.
type Batch struct {
	ID             string `json:"id"`
	Owner          string `json:"owner"`                  // the key it belongs to, or team:NAME
	SubmittedBy    string `json:"submitted_by,omitempty"` // the key, if the owner is a team
	CID            string `json:"cid"`                    // correlation id of the request that made it
	IdempotencyKey string `json:"idempotency_key,omitempty"`
	State          string `json:"state"`
	// Cancelled is true once somebody has cancelled the batch. It finishes when its programs have ended.
	Cancelled bool        `json:"cancelled,omitempty"`
	Counts    BatchCounts `json:"counts"`
	Parallel  int         `json:"parallel"`
	// RetryOf is the batch whose unsuccessful items this one repeats.
	RetryOf string `json:"retry_of,omitempty"`
	// WaitingBecause says why the next item waits, while none is running.
	WaitingBecause string    `json:"waiting_because,omitempty"`
	SubmittedAt    time.Time `json:"submitted_at"`
	FinishedAt     time.Time `json:"finished_at,omitzero"`
	// FilesStored means that the object store has the files that Spec.AwaitFiles announces.
	FilesStored bool `json:"files_stored,omitempty"`
	// Spec is what the items have in common.
	Spec Spec `json:"spec"`
}

// Finished reports whether every item has its result.
func (b *Batch) Finished() bool { return b.State == BatchFinished }

// BatchCounts say how far a batch is. The other numbers add up to Items.
type BatchCounts struct {
	Items     int `json:"items"`
	Waiting   int `json:"waiting"`   // for their turn, for a node or for a retry
	Running   int `json:"running"`   // assigned to a node, or running there
	Succeeded int `json:"succeeded"` // exited with 0
	Failed    int `json:"failed"`    // neither succeeded nor were cancelled
	Cancelled int `json:"cancelled"`
}

// BatchList is one page of batches, newest first.
type BatchList struct {
	Batches []Batch `json:"batches"`
	Next    string  `json:"next_cursor,omitempty"` // empty on the last page
}

// BatchResult says how one item has ended. Each item has exactly one.
type BatchResult struct {
	// Position counts the results of the batch in the order of their ends, from 1. It is the same
	// on every control node.
	Position int `json:"position"`
	// Index counts the items of the batch in the order of the request, from 0.
	Index int `json:"index"`
	// OriginalIndex is the item's Index in the batch that a caller submitted. It differs from Index
	// only in a batch with RetryOf.
	OriginalIndex int      `json:"original_index"`
	Args          []string `json:"args,omitempty"`
	// Task is the id of the item's task. It is empty if the batch ended before the item's turn.
	Task     string `json:"task,omitempty"`
	Outcome  string `json:"outcome"`
	ExitCode *int   `json:"exit_code,omitempty"`
	// Forgotten is true if the cluster has deleted the record of Task. The following fields are
	// empty then, and the output is gone.
	Forgotten bool `json:"forgotten,omitempty"`

	// These are as in Task. Client.Output returns what a stream keeps beyond its Data.
	Signal           string   `json:"signal,omitempty"`
	Reason           string   `json:"reason,omitempty"`
	Hint             string   `json:"hint,omitempty"`
	Stdout           *Stream  `json:"stdout,omitempty"`
	Stderr           *Stream  `json:"stderr,omitempty"`
	OutputIncomplete bool     `json:"output_incomplete,omitempty"`
	Outputs          *Outputs `json:"outputs,omitempty"`
	Stored           *bool    `json:"stored,omitempty"`
	NotStoredBecause string   `json:"not_stored_because,omitempty"`
}

// Succeeded reports whether the item's program exited with 0.
func (r *BatchResult) Succeeded() bool {
	return r.Outcome == OutcomeExited && r.ExitCode != nil && *r.ExitCode == 0
}

// BatchResults is one page of results, in the order of their positions.
type BatchResults struct {
	Results []BatchResult `json:"results"`
	// Next is the position after which the next page begins. No page follows once it equals Counts.Items.
	Next   int         `json:"next"`
	Counts BatchCounts `json:"counts"`
}
