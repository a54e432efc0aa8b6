package codec

import (
	"cmp"
	"encoding/base64"
	"math"
	"slices"
	"strings"

	"ecs/control/batch"
	"ecs/control/codec/strictjson"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
)

// MaxBatchHead is the longest first line of a batch in bytes: a task, and its files_tar in base64.
var MaxBatchHead = api.MaxBodyV2 + base64.StdEncoding.EncodedLen(api.MaxBatchFiles)

// BatchHead is the parsed first line of a request that submits a batch. Its Canonical covers the whole line, except
// for Columns and Pattern.
type BatchHead struct {
	Request
	ItemFiles  bool
	Parallel   int
	Rate       float64
	Halt       state.Halt
	Name       string
	Columns    []string
	Pattern    state.ItemPattern
	AllowEmpty bool
	Timing     *state.Timing   // only for a schedule
	TimeZone   string          // as in state.Batch; only for a schedule
	secret     map[string]bool // the names in secret_env
}

// ParseBatchHead parses the first line of the body of POST /v2/batches.
func ParseBatchHead(line []byte) (*BatchHead, error) {
	return parseHead(line, func(*strictjson.Fields, *BatchHead) {})
}

// parseHead parses the first line of a batch, and then lets the function more read the remaining members.
func parseHead(line []byte, more func(*strictjson.Fields, *BatchHead)) (*BatchHead, error) {
	h := &BatchHead{Request: Request{API: task.V2}, Parallel: api.MaxBatchParallel}
	err := strictjson.Parse(line, func(o *strictjson.Fields) {
		o.Guesses = guesses
		defer more(o, h)
		if n, ok := o.Count("parallel", 1, api.MaxBatchParallel); ok {
			h.Parallel = int(n)
		}
		h.Rate, h.Halt = parseRate(o), parseHalt(o)
		h.Webhook = parseWebhook(o)
		h.ItemFiles = o.Bool("item_files")
		h.Name, h.Columns = parseName(o), parseColumns(o)
		h.Pattern = parsePattern(o)
		h.AllowEmpty = o.Bool("allow_empty") || h.Name != ""
		if o.Member("task") == nil {
			o.Faults.Add(o.At("task"), "", `is missing; the first line must be like {"task":{"image":"busybox"}}, and each following line is an item`)
		}
		t := o.Object("task")
		if t == nil {
			return
		}
		parseSpec(t, &h.Request)
		if v := t.Take("webhook"); v != nil {
			t.Faults.Add(v.Pointer, "", `belongs beside the task, as in {"task":{...},"webhook":{...}}; it is then called once, when the batch has finished`)
		}
		t.Done()
		checkTemplate(t, &h.Spec)
		h.secret = namesOf(h.Secrets.Env)
		ofTask, rest := h.Canonical, without(without(without(o.Value, "task"), "columns"), "item_pattern")
		h.Canonical = func() []byte { return slices.Concat(ofTask(), strictjson.Canonical("batch", rest)) }
	})
	return h, err
}

// parseName reads the name of a batch, or returns "".
func parseName(o *strictjson.Fields) string {
	name := o.Text("name")
	if err := api.CheckName(name); name != "" && err != nil {
		o.Faults.Add(o.At("name"), "", "%v", err)
	}
	return name
}

// parseColumns reads the header of a batch's table, or returns nil.
func parseColumns(o *strictjson.Fields) []string {
	columns := o.Texts("columns")
	if len(strings.Join(columns, ", ")) > api.MaxBodyV2 {
		o.Faults.Add(o.At("columns"), task.CodeTooLarge, "may have at most %s together; leave out some columns", api.Size(api.MaxBodyV2))
	}
	return columns
}

// parsePattern reads the pattern of a batch's items. It drops a long one, because the batch runs without it too.
func parsePattern(o *strictjson.Fields) state.ItemPattern {
	const maxBytes = 16 << 10
	given := o.Object("item_pattern")
	if given == nil {
		return state.ItemPattern{}
	}
	p := state.ItemPattern{Args: given.Texts("args"), Env: given.Texts("env")}
	given.Done()
	if p.Bytes() > maxBytes {
		return state.ItemPattern{}
	}
	return p
}

// DropFiles removes the files that would be stored for the items. It is for a batch that has no items.
func (h *BatchHead) DropFiles() {
	h.ItemFiles, h.Spec.AwaitFiles, h.Spec.FilesTar, h.Spec.FilesTarSize = false, false, nil, 0
}

// namesOf returns the names of variables that are written as KEY=value.
func namesOf(variables []string) map[string]bool {
	names := make(map[string]bool, len(variables))
	for _, variable := range variables {
		name, _, _ := strings.Cut(variable, "=")
		names[name] = true
	}
	return names
}

// checkTemplate refuses what the task of a batch can't have.
func checkTemplate(t *strictjson.Fields, s *task.Spec) {
	if s.OpenStdin {
		t.Faults.Add(t.At("open_stdin"), "", "is not possible in a batch; give each item its stdin")
	}
	if s.Idle {
		t.Faults.Add(t.At("idle"), "", "is not possible in a batch, whose items need a program; submit each sandbox separately")
	}
	if t.Member("max_inline") != nil {
		t.Faults.Add(t.At("max_inline"), "", "has no effect in a batch; ask for its results with ?max_inline")
	}
	if s.FilesTarSize > api.MaxBatchFiles {
		t.Faults.Add(t.At("files_tar"), task.CodeTooLarge, "may have at most %s; put larger files into the image, or use await_files if the cluster has an object store", api.Size(api.MaxBatchFiles))
	}
	if len(strictjson.Canonical("", without(t.Value, "files_tar"))) > api.MaxBodyV2 {
		t.Faults.Add(t.Pointer, task.CodeTooLarge, "may have at most %s without its files_tar", api.Size(api.MaxBodyV2))
	}
}

// RefuseWithoutStore returns the refusal of the batch in a cluster without an object store, or nil if it needs none.
func (h *BatchHead) RefuseWithoutStore() error {
	var faults strictjson.Faults
	if h.ItemFiles {
		faults.Add("/item_files", "", "is possible only if the cluster has an object store, which keeps the files of each item; "+
			"ask an operator to set object_store, or give each item its input as stdin")
	}
	if h.Spec.AwaitFiles {
		faults.Add("/task/await_files", "", "is possible in a batch only if the cluster has an object store; send the files as files_tar, which may have %s, "+
			"put them into the image, or ask an operator to set object_store", api.Size(api.MaxBatchFiles))
	}
	return faults.Err()
}

// ParseItem parses a further line of the body of POST /v2/batches.
func (h *BatchHead) ParseItem(line []byte) (item batch.Item, err error) {
	err = strictjson.Parse(line, func(o *strictjson.Fields) {
		item.Args, item.Env = o.Texts("args"), variables(o, "env")
		item.Name, item.Cells = o.Text("name"), parseCells(o)
		number, _ := o.Count("line", 1, math.MaxInt32)
		if item.Line, item.Row = int(number), o.Texts("row"); len(item.Row) > len(h.Columns) {
			o.Faults.Add("/row", "", "has %d cells, but the first line of the batch names only %d columns", len(item.Row), len(h.Columns))
		}
		checkArguments(o.Faults, "/args", item.Args)
		checkEnv(o.Faults, "/env", item.Env)
		item.SecretEnv = variables(o, "secret_env")
		checkEnv(o.Faults, "/secret_env", item.SecretEnv)
		ownSecret := namesOf(item.SecretEnv)
		for i, variable := range item.Env {
			if name, _, _ := strings.Cut(variable, "="); h.secret[name] {
				o.Faults.Add(at("/env", i), "", "can't replace a variable of the task's secret_env")
			} else if ownSecret[name] {
				o.Faults.Add(at("/env", i), "", "has the same name as a secret variable of this item; remove one of the two")
			}
		}
		if len(item.Args) > 0 && item.Args[0] == "" && len(h.Spec.Command)+len(h.Spec.Entrypoint) == 0 {
			o.Faults.Add("/args/0", "", "must not be empty, because the task has no command")
		}
		v := o.Take("stdin")
		if v == nil {
			return
		}
		if h.Spec.TTY {
			o.Faults.Add(v.Pointer, "", "cannot be combined with the task's tty")
		}
		data, _ := content(*v, o.Faults)
		item.Stdin = append([]byte{}, data...)
	})
	return item, err
}

// parseCells reads the cells of an item's row, or returns nil.
func parseCells(item *strictjson.Fields) map[string]string {
	row := item.Of("cells", strictjson.Object)
	if row == nil {
		return nil
	}
	cells := make(map[string]string, len(row.Members))
	for _, cell := range row.Members {
		if cell.Kind != strictjson.Text {
			item.Faults.Add(cell.Pointer, "", "must be a string, not %s", cell.Kind)
		}
		cells[cell.Name] = cell.Text
	}
	return cells
}

// RenderBatch returns a batch as the API shows it.
func RenderBatch(b *state.Batch) api.Batch {
	t := b.Template
	v := api.Batch{ID: string(t.ID), Owner: t.Owner, SubmittedBy: t.SubmittedBy, CID: t.CID, IdempotencyKey: t.Key,
		State: api.BatchRunning, Cancelled: b.WasCancelled(), Counts: RenderCounts(b), ResultsGone: b.ResultsGone(), Parallel: b.Parallel,
		RetryOf: string(b.RetryOf), SubmittedAt: t.SubmittedAt, FinishedAt: b.FinishedAt, FilesStored: t.StoredFiles != nil || b.SharedFilesOf != "",
		Spec: renderSpec(&t.Spec)}
	v.Rate, v.Halt, v.Halted = b.Rate, renderHalt(b.Halt), b.Halted
	v.Paused = b.AwaitsResume()
	v.Name, v.Columns, v.Scheduled = b.Name, b.Columns, b.InputOf != ""
	v.CatchUpAt = b.CatchUpAt
	v.ImageDigest = state.ImageDigestOf(b)
	v.ItemPattern = api.ItemPattern{Args: b.Pattern.Args, Env: b.Pattern.Env}
	switch {
	case b.Finished():
		v.State = api.BatchFinished
	case b.Uploading():
		v.State = api.BatchUploading
	case b.AwaitsFiles() && b.RetryOf != "":
		v.State, v.WaitingBecause = api.BatchUploading, "its files are being copied in the object store"
	case b.AwaitsFiles():
		v.State, v.WaitingBecause = api.BatchUploading, "its files have not arrived yet"
	case b.NextItemLacksFiles() && b.Started == 0:
		v.State, v.WaitingBecause = api.BatchUploading, "the files of its items have not arrived yet"
	}
	if v.Paused { // clients that do not know Paused print this
		v.WaitingBecause = "the batch is paused until `ecsctl batch resume " + v.ID + "`"
	}
	v.ItemFiles, v.ItemFilesStored = b.ItemFilesOf != "", b.ItemFilesStored()
	return v
}

// RenderListedBatch is RenderBatch without the columns, which can be long.
func RenderListedBatch(b *state.Batch) api.Batch {
	v := RenderBatch(b)
	v.Columns = nil
	return v
}

// RenderCounts returns how far a batch is.
func RenderCounts(b *state.Batch) api.BatchCounts {
	ended := len(b.Ends)
	return api.BatchCounts{Items: b.Items, Waiting: b.Items - ended - b.Running, Running: b.Running,
		Succeeded: b.Succeeded, Failed: b.Failed(), Cancelled: b.Cancelled}
}

// RenderEnd returns the part of a result that the batch itself has. position counts from 1.
func RenderEnd(b *state.Batch, position int) api.BatchResult {
	e := b.Ends[position-1]
	v := api.BatchResult{Position: position, Index: e.Index(), OriginalIndex: e.Index(), Outcome: string(e.Outcome())}
	if code, known := e.ExitCode(); known {
		v.ExitCode = &code
	}
	if v.Index < b.Started {
		v.Task = string(b.ItemID(v.Index))
	} else {
		v.Reason = b.StopReason
	}
	return v
}

// AddRecord adds to a result what the record of its task has, with the given parts of its output.
func AddRecord(to *api.BatchResult, t *task.Task, stdout, stderr []byte, tails bool) {
	var v api.Task
	renderResult(&v, t)
	v.Stdout.Encoding, v.Stdout.Data = EncodeData(stdout)
	v.Stderr.Encoding, v.Stderr.Data = EncodeData(stderr)
	if tails {
		AddTails(&v, t)
	}
	if !to.Succeeded() {
		v.Spec = renderSpec(&t.Spec)
		AddHint(&v, t, stderr)
	}
	to.Signal, to.Reason, to.Hint, to.Stdout, to.Stderr, to.Outputs = v.Signal, v.Reason, v.Hint, v.Stdout, v.Stderr, v.Outputs
	to.ImageDigest = cmp.Or(t.Spec.Stored.Digest, v.ImageDigest)
	to.Stored, to.NotStoredBecause, to.RefusedHosts, to.Warning = v.Stored, v.NotStoredBecause, v.RefusedHosts, v.Warning
}
