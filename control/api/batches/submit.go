package batches

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"time"

	"ecs/control/api/route"
	"ecs/control/batch"
	"ecs/control/codec"
	"ecs/control/intake"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
)

var batchBody = route.BodyLimit{Bytes: api.MaxBatchBody, Within: 10 * time.Minute}

// submit serves POST /v2/batches.
func (h *Resource) submit(w http.ResponseWriter, r *route.Request) error {
	body, err := r.OpenBody()
	if err != nil {
		return err
	}
	draft := h.Batches.NewDraft(r.Caller.Owner)
	defer draft.Close()
	head, err := h.read(body, draft, codec.ParseBatchHead)
	if err != nil {
		draft.Close()
		h.refuseAndDrain(w, r, body, err)
		return nil
	}
	return h.accept(w, r, submissionOf(head, draft))
}

// submissionOf returns the submission of a body that has been read.
func submissionOf(head *codec.BatchHead, draft *batch.Draft) intake.Submission {
	canonical := slices.Concat(head.Canonical(), draft.Sum())
	head.Canonical = func() []byte { return canonical }
	head.Spec.FilesTar = nil // the draft has it
	return intake.Submission{Request: head.Request, Items: draft, ItemFiles: head.ItemFiles, Parallel: head.Parallel, Rate: head.Rate, Halt: head.Halt,
		Name: head.Name, Columns: head.Columns, Pattern: head.Pattern, Timing: head.Timing, TimeZone: head.TimeZone}
}

// refuseAndDrain sends a refusal and then drains the request's body. The refusal comes first, so that a client that reads
// while it uploads can stop sending a large body.
func (h *Resource) refuseAndDrain(w http.ResponseWriter, r *route.Request, body io.Reader, err error) {
	control := http.NewResponseController(w)
	_ = control.EnableFullDuplex() // fails only with the writers of tests
	w.Header().Set("Connection", "close")
	h.Problems.Write(w, r, err)
	if control.Flush() == nil {
		r.Drain(body)
	}
}

// read parses a body. It returns the first line, and puts the items and the files into the draft.
func (h *Resource) read(body io.Reader, draft *batch.Draft, parseHead func([]byte) (*codec.BatchHead, error)) (*codec.BatchHead, error) {
	lines := &batchLines{in: bufio.NewReaderSize(body, api.MaxBodyV2)}
	line, err := lines.first(draft)
	if err != nil {
		return nil, err
	}
	head, err := parseHead(line)
	if err != nil {
		return nil, lines.faulty(line, err, "")
	}
	if err := head.RefuseWithoutStore(); err != nil && !h.Keeper.HasStore() {
		return nil, lines.faulty(line, err, "")
	}
	for {
		switch line, err = lines.next(); {
		case err != nil:
			return nil, err
		case line == nil && draft.Items() == 0 && head.AllowEmpty:
			head.DropFiles()
			return head, nil
		case line == nil && draft.Items() == 0:
			return nil, route.Refusal(api.CodeBadRequest, `the batch has no items: after its first line, add a line like {"args":["first"]} for each, or set allow_empty`)
		case line == nil:
			return head, draft.Complete(head.Spec.FilesTar)
		}
		item, err := head.ParseItem(line)
		if err != nil {
			return nil, lines.faulty(line, err, fmt.Sprintf("/items/%d", draft.Items()))
		}
		item.Original = draft.Items()
		if err := draft.Add(item); err != nil {
			return nil, err
		}
	}
}

// accept submits a batch, and answers with it and with the warnings.
func (h *Resource) accept(w http.ResponseWriter, r *route.Request, work intake.Submission, warnings ...string) error {
	got, err := h.Submitter.Submit(r, work)
	return h.respondWithNew(w, r, got.Batch, err, warnings...)
}

// respondWithNew answers with a batch that has just been submitted, unless its submission has failed with err.
func (h *Resource) respondWithNew(w http.ResponseWriter, r *route.Request, b *state.Batch, err error, warnings ...string) error {
	if refused, ok := errors.AsType[*task.Error](err); ok && isAboutABatch(refused) {
		return &api.Problem{Code: api.Code(refused.Code), Detail: refused.Message, Batch: string(refused.Task)}
	}
	if err != nil {
		return err
	}
	r.Details = append(r.Details, slog.String("batch", string(b.ID())), slog.Int("items", b.Items))
	w.Header().Set("Location", "/v2/batches/"+string(b.ID()))
	v := codec.RenderBatch(b)
	v.Warning = joinWarnings(append(warnings, h.Batches.Warning(b), h.trialWarning(b))...)
	return route.WriteJSON(w, http.StatusAccepted, v)
}

// isAboutABatch reports whether the Task of a refusal is the ID of a batch.
func isAboutABatch(refused *task.Error) bool {
	return refused.Code == task.CodeKeyConflict || refused.Code == task.CodeNothingToRetry
}
