package api

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"time"

	"ecs/control/batch"
	"ecs/control/codec"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
)

// batchWithin is how long the body of a batch may take.
const batchWithin = 10 * time.Minute

// submit serves POST /v2/batches.
func (h *batchHandler) submit(w http.ResponseWriter, r *http.Request) error {
	body, err := openBody(w, r, api.MaxBatchBody, batchWithin)
	if err != nil {
		return err
	}
	draft := h.batches.NewDraft(exchangeOf(r).owner)
	defer draft.Close()
	head, err := h.read(&batchLines{in: bufio.NewReaderSize(body, api.MaxBodyV2)}, draft)
	if err != nil {
		draft.Close()
		h.refuseAndDrain(w, r, body, err)
		return nil
	}
	return h.commit(w, r, head.Request, slices.Concat(head.Canonical(), draft.Sum()), func(t *task.Task) (*state.Batch, error) {
		head.Spec.FilesTar = nil // the draft has it
		if err := h.submitter.specify(r, t, head.Request, false); err != nil {
			return nil, err
		}
		return h.batches.Submit(r.Context(), state.Batch{Template: t, Parallel: head.Parallel, Quota: h.quota(r)}, draft)
	})
}

// refuseAndDrain answers with an error at once, and then discards the rest of the body. Many clients
// read the answer only after they have sent everything, and would otherwise see a broken connection.
func (h *batchHandler) refuseAndDrain(w http.ResponseWriter, r *http.Request, body io.Reader, err error) {
	control := http.NewResponseController(w)
	_ = control.EnableFullDuplex() // fails only with the writers of tests
	w.Header().Set("Connection", "close")
	h.problems.fail(w, r, err)
	if control.Flush() == nil {
		_, _ = io.Copy(io.Discard, body) // a client that has read the answer may stop sending
	}
}

// read parses a body. It returns the first line, and puts the items and the files into the draft.
func (h *batchHandler) read(lines *batchLines, draft *batch.Draft) (*codec.BatchHead, error) {
	line, err := lines.first(draft)
	if err != nil {
		return nil, err
	}
	head, err := codec.ParseBatchHead(line, h.allowedCaps)
	if err != nil {
		return nil, lines.faulty(err, "")
	}
	if head.Spec.AwaitFiles && !h.keeper.HasStore() {
		return nil, lines.faulty(codec.NoStoreForBatch(), "")
	}
	for {
		switch line, err = lines.next(); {
		case err != nil:
			return nil, err
		case line == nil && draft.Items() == 0:
			return nil, refusal(api.CodeBadRequest, `the batch has no items: after its first line, add a line like {"args":["first"]} for each`)
		case line == nil:
			return head, draft.Complete(head.Spec.FilesTar)
		}
		item, err := head.ParseItem(line)
		if err != nil {
			return nil, lines.faulty(err, fmt.Sprintf("/items/%d", draft.Items()))
		}
		item.Original = draft.Items()
		if err := draft.Add(item); err != nil {
			return nil, err
		}
	}
}

// retry serves POST /v2/batches/{id}/retry.
func (h *batchHandler) retry(w http.ResponseWriter, r *http.Request) error {
	old, err := h.findCurrent(r)
	if err != nil {
		return err
	}
	x := exchangeOf(r)
	if old.Template.Owner != x.owner {
		return refusal(api.CodeForbidden, "only its owner may retry a batch, because it has that owner's secrets")
	}
	req := codec.Request{API: old.Template.API, Spec: old.Template.Spec}
	return h.commit(w, r, req, []byte("retry "+old.ID()), func(t *task.Task) (*state.Batch, error) {
		t.Spec, t.Webhook = req.Spec, old.Template.Webhook
		ceilings := h.state.Snapshot().CeilingsOf(t.Owner)
		if t.Spec.MaxOutputs > maxResultOf(h.submitter.objects, ceilings) {
			t.Spec.MaxOutputs = 0 // it may have been the default, which is lower now
		}
		if err := h.submitter.admit(r, t, ceilings); err != nil {
			return nil, err
		}
		return h.batches.Retry(r.Context(), old, t, h.quota(r))
	})
}

func (h *batchHandler) quota(r *http.Request) int {
	return h.submitter.callers.Quota(exchangeOf(r).principal)
}

// commit answers with the batch of a request. Unless the request repeats one that has succeeded, it has
// submit make that batch from a template that still lacks its spec. canonical stands for the request
// when it is compared with another one that has the same idempotency key.
func (h *batchHandler) commit(w http.ResponseWriter, r *http.Request, req codec.Request, canonical []byte, submit func(*task.Task) (*state.Batch, error)) error {
	t, err := h.submitter.newTask(r, req)
	if err != nil {
		return err
	}
	t.ID, t.BodyMAC = batch.ID(t.ID), h.submitter.sealer.MAC(canonical)
	if err := h.state.sync(r.Context()); err != nil {
		return err
	}
	b := h.state.Snapshot().BatchByKey(t.Owner, t.Key)
	switch {
	case b != nil && !bytes.Equal(b.Template.BodyMAC, t.BodyMAC):
		err = b.KeyConflict()
	case b == nil || b.Uploading():
		b, err = submit(&t)
	}
	if refused, ok := errors.AsType[*task.Error](err); ok && refused.Code == task.CodeKeyConflict {
		return &api.Problem{Code: api.CodeKeyConflict, Detail: refused.Message, Batch: string(refused.Task)}
	}
	if err != nil {
		return err
	}
	x := exchangeOf(r)
	x.auditAttrs = append(x.auditAttrs, slog.String("batch", string(b.ID())), slog.Int("items", b.Items))
	w.Header().Set("Location", "/v2/batches/"+string(b.ID()))
	return writeJSON(w, http.StatusAccepted, codec.RenderBatch(b))
}
