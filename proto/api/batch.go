package api

import (
	"fmt"
	"strings"
	"time"
)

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
	// MaxItemsPerUpload is for how many items one call of Client.SendItemFiles may send files.
	MaxItemsPerUpload = 10_000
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
	// Rate is how many items may start per second. It may be less than 1. Zero means no limit.
	Rate float64 `json:"rate,omitzero"`
	// Halt ends the batch early if too many items fail.
	Halt *BatchHalt `json:"halt,omitempty"`
	// ItemFiles announces that each item has files of its own, which Client.SendItemFiles sends. An item
	// starts only when they have arrived. The cluster needs an object store for this.
	ItemFiles bool `json:"item_files,omitempty"`
	// Name makes the batch the newest run of that name, which Client.Batch then finds. The keys of a team share
	// their names. CheckName says which names are possible.
	Name string `json:"name,omitempty"`
	// AllowEmpty accepts a batch without items, which finishes at once and takes no files. A Name implies it.
	AllowEmpty bool `json:"allow_empty,omitempty"`
	// Columns is the header of the table that the items were made from, for BatchItem.Row. Names may be empty or
	// repeated. Columns do not count when requests with the same idempotency key are compared.
	Columns []string `json:"columns,omitempty"`
	// ItemPattern lets the cluster show the whole command. It does not count for the idempotency key either.
	ItemPattern ItemPattern `json:"item_pattern,omitzero"`
}

// ItemPattern shows people what the items of a batch add to its task, with {column} or {} where they differ. In
// a response, "..." stands for what the request has not described.
type ItemPattern struct {
	Args      []string `json:"args,omitempty"`
	Env       []string `json:"env,omitempty"`        // KEY=value
	SecretEnv []string `json:"secret_env,omitempty"` // names only, and only in responses
}

// CheckName returns an error unless name can be the name of a batch or a schedule. Every ID begins with 0
// and no name does, so neither can be mistaken for the other.
func CheckName(name string) error {
	const notFirst = "0_.-"
	const allowed = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz123456789" + notFirst
	if name == "" || len(name) > 128 || strings.Contains(notFirst, name[:1]) || strings.Trim(name, allowed) != "" {
		return fmt.Errorf("%.140q cannot be a name: use up to 128 of the characters A-Z a-z 0-9 _ . - and begin with a letter or a digit other than 0, as in prices-eu", name)
	}
	return nil
}

// BatchHalt says when a batch gives up. It needs either Failures or Percent. The items that have not started
// by then end as cancelled.
type BatchHalt struct {
	Failures int     `json:"failures,omitzero"` // how many items must have failed
	Percent  float64 `json:"percent,omitzero"`  // the same as a share of all items, up to 100
	// Now also cancels the items that are running. Otherwise they may finish.
	Now bool `json:"now,omitempty"`
}

// String describes the rule for people.
func (h BatchHalt) String() string {
	failed, running := fmt.Sprintf("%d items have", h.Failures), "may finish"
	if h.Percent > 0 {
		failed = fmt.Sprintf("%g%% of the items have", h.Percent)
	} else if h.Failures == 1 {
		failed = "an item has"
	}
	if h.Now {
		running = "are cancelled"
	}
	return "when " + failed + " failed; running items " + running
}

// BatchRetry is the optional body of POST /v2/batches/{id}/retry. Whatever is zero, also within
// Resources and Timeouts, stays as it was in the earlier batch.
type BatchRetry struct {
	Image        string        `json:"image,omitempty"`
	RegistryAuth *RegistryAuth `json:"registry_auth,omitempty"`
	Resources    Resources     `json:"resources,omitzero"`
	Timeouts     Timeouts      `json:"timeouts,omitzero"`
	// AllowHosts replaces the earlier network and list, unless it is nil. An empty list allows no host.
	AllowHosts []string `json:"allow_hosts,omitzero"`
	// Env, SecretEnv and Secrets are as in TaskRequest. Each variable replaces every earlier one of its name,
	// of whichever kind, and also an item's own. The other variables stay.
	Env       []string `json:"env,omitempty"`
	SecretEnv []string `json:"secret_env,omitempty"`
	Secrets   []string `json:"secrets,omitempty"`
	// FilesTar has files that are added to those of the earlier batch, and replace those with the same path.
	// It may have up to MaxBatchFiles bytes. FilesDigest is as in TaskRequest.
	FilesTar    *Content `json:"files_tar,omitempty"`
	FilesDigest string   `json:"files_digest,omitempty"`

	Parallel int        `json:"parallel,omitzero"`
	Rate     float64    `json:"rate,omitzero"`
	Halt     *BatchHalt `json:"halt,omitempty"`
	// FailedOnly leaves out the items that have succeeded, even if the cluster no longer has their results.
	FailedOnly bool `json:"failed_only,omitempty"`
}

// BatchUpdate is the body of POST /v2/batches/{id}/update. Whatever is zero or nil stays as it is.
type BatchUpdate struct {
	Parallel int      `json:"parallel,omitzero"`
	Rate     *float64 `json:"rate,omitempty"` // a pointer to 0 removes the limit
	Paused   *bool    `json:"paused,omitempty"`
}

// BatchItem is what one task of a batch has of its own.
type BatchItem struct {
	Args  []string `json:"args,omitempty"`  // appended to the task's Command
	Env   []string `json:"env,omitempty"`   // KEY=value; replaces the task's variable of that name
	Stdin *Content `json:"stdin,omitempty"` // replaces the task's Stdin
	// SecretEnv has variables as KEY=value, which are stored encrypted and never returned. Each replaces the
	// task's variable of that name, whether that is secret or not. A cluster before log version 9 refuses the batch.
	SecretEnv []string `json:"secret_env,omitempty"`
	// Name is the input that the item was made from, such as a line of a file. Cells are the values of a table's
	// row, by column. The cluster returns both with the result, so leave secrets out. The program sees neither.
	// They do not count when requests with the same idempotency key are compared.
	Name  string            `json:"name,omitempty"`
	Cells map[string]string `json:"cells,omitempty"`
	// Line is the number of the input's line on which the item begins, from 1. Row has a cell for each of
	// BatchRequest.Columns, or fewer. The cluster treats both like Name, except that Row counts for the idempotency key.
	Line int      `json:"line,omitzero"`
	Row  []string `json:"row,omitempty"`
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
	Rate      float64     `json:"rate,omitzero"`
	Halt      *BatchHalt  `json:"halt,omitempty"`
	// Halted is true if the batch has given up as Halt says.
	Halted bool `json:"halted,omitempty"`
	// Paused is true while the batch starts no items because of Client.UpdateBatch. State does not show this.
	Paused bool `json:"paused,omitempty"`
	// ItemFiles is as in BatchRequest. The object store has the files of the first ItemFilesStored items.
	ItemFiles       bool `json:"item_files,omitempty"`
	ItemFilesStored int  `json:"item_files_stored,omitzero"`
	// ResultsGone is how many results the cluster has deleted although the batch still exists.
	ResultsGone int `json:"results_gone,omitzero"`
	// Warning says what may not work as meant and what to do about it.
	// It is for the response to a submission, a retry or an update.
	Warning string `json:"warning,omitempty"`
	// RetryOf is the batch whose unsuccessful items this one repeats.
	RetryOf string `json:"retry_of,omitempty"`
	// Retries are the IDs of the batch's retries and of their retries, oldest first. Only Client.Batch returns them.
	Retries []string `json:"retries,omitempty"`
	// Name and Columns are as in BatchRequest. A retry inherits both. Lists of batches omit Columns.
	Name    string   `json:"name,omitempty"`
	Columns []string `json:"columns,omitempty"`
	// Scheduled is true if the schedule called Name has started the batch.
	Scheduled bool `json:"scheduled,omitempty"`
	// CatchUpAt is the earlier time for which Client.StartScheduleAt has started the run. Retries of the run have it too.
	CatchUpAt time.Time `json:"catch_up_at,omitzero"`
	// OutdatedBecause is set if the batch was found by its name, and the schedule of that name has not started a run
	// that was due after the batch had finished. The batch's results are then older than the caller expects.
	OutdatedBecause string `json:"outdated_because,omitempty"`
	// AmbiguousBecause is set if the batch was found by its name, and the caller may have meant another batch of that
	// name, which it lists. Do not change, retry or delete the batch then, unless the user gives its ID.
	AmbiguousBecause string `json:"ambiguous_because,omitempty"`
	// OwnUnfinished is set if the batch was found by its name, which hides an unfinished batch that the caller's key
	// has started. It is the ID of that batch. A caller who waits for the name probably means that one.
	OwnUnfinished string `json:"own_unfinished,omitempty"`
	// WaitingBecause says why the next item waits, while none is running or the batch is paused.
	WaitingBecause string `json:"waiting_because,omitempty"`
	// LimitedBecause says why items wait while the batch makes progress. Only Client.Batch returns it, and Webhook.
	LimitedBecause string        `json:"limited_because,omitempty"`
	Webhook        *BatchWebhook `json:"webhook,omitempty"`
	SubmittedAt    time.Time     `json:"submitted_at"`
	FinishedAt     time.Time     `json:"finished_at,omitzero"`
	// FilesStored means that the object store has the files that Spec.AwaitFiles announces.
	FilesStored bool `json:"files_stored,omitempty"`
	// ImageDigest is the digest of the one image that all items run. It is empty until an item has looked up the tag.
	ImageDigest string `json:"image_digest,omitempty"`
	// Spec is what the items have in common, and ItemPattern what each of them adds.
	Spec        Spec        `json:"spec"`
	ItemPattern ItemPattern `json:"item_pattern,omitzero"`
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
	// Name, Cells, Line and Row are as in BatchItem.
	Name  string            `json:"name,omitempty"`
	Cells map[string]string `json:"cells,omitempty"`
	Line  int               `json:"line,omitzero"`
	Row   []string          `json:"row,omitempty"`
	// RetriedIn is the batch that this result comes from, if ResultOptions.Retries has replaced the item's own.
	RetriedIn string `json:"retried_in,omitempty"`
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
	ImageDigest      string   `json:"image_digest,omitempty"`
	Stdout           *Stream  `json:"stdout,omitempty"`
	Stderr           *Stream  `json:"stderr,omitempty"`
	OutputIncomplete bool     `json:"output_incomplete,omitempty"`
	Outputs          *Outputs `json:"outputs,omitempty"`
	Stored           *bool    `json:"stored,omitempty"`
	NotStoredBecause string   `json:"not_stored_because,omitempty"`
	// Warning and RefusedHosts are as in a Task.
	Warning      string        `json:"warning,omitempty"`
	RefusedHosts []RefusedHost `json:"refused_hosts,omitempty"`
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
	Paused bool        `json:"paused,omitempty"` // as in Batch
}
