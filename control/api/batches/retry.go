package batches

import (
	"cmp"
	"io"
	"net/http"
	"time"

	"ecs/control/api/route"
	"ecs/control/batch"
	"ecs/control/codec"
	"ecs/control/intake"
	"ecs/control/state"
	"ecs/proto/api"
)

// retryBody is the limit for the changes of a retry, which may include a tar.
var retryBody = route.BodyLimit{Bytes: int64(codec.MaxBatchHead), Within: 10 * time.Minute, Drained: true}

// retry serves POST /v2/batches/{id}/retry.
func (h *Resource) retry(w http.ResponseWriter, r *route.Request) error {
	old, err := h.findCurrent(r)
	if err != nil {
		return err
	}
	if old.Template.Owner != r.Caller.Owner {
		return route.Refusal(api.CodeForbidden, "only its owner may retry a batch, because it has that owner's secrets")
	}
	if old.Timing != nil {
		return route.Refusal(api.CodeNothingToRetry, "this is the input of a schedule, and not one of its runs")
	}
	work, warning, err := h.readRetry(r, old)
	if err != nil {
		return err
	}
	r.RemoveDeadline() // finding the results that are gone takes a look at each
	return h.accept(w, r, work, warning)
}

// readRetry parses the body of a retry within the memory that its owner has for submitting batches.
func (h *Resource) readRetry(r *route.Request, old *state.Batch) (work intake.Submission, warning string, err error) {
	from, err := r.OpenBody()
	if err != nil {
		return work, "", err
	}
	memory := h.Batches.NewDraft(r.Caller.Owner)
	defer memory.Close()
	body, err := readCharged(from, memory)
	if err != nil {
		return work, "", err
	}
	head, retry, err := codec.ParseBatchRetry(body, old)
	work = intake.Submission{Request: head.Request, Retry: retry, Parallel: head.Parallel, Rate: head.Rate, Halt: head.Halt}
	return work, h.retryWarning(old, body), err
}

// readCharged reads a body that is one JSON object, and charges a draft with the memory for parsing it.
func readCharged(from io.Reader, to *batch.Draft) ([]byte, error) {
	body, err := io.ReadAll(chargedReader{from: io.LimitReader(from, int64(codec.MaxBatchHead)+1), to: to})
	switch {
	case err != nil:
		return nil, err
	case len(body) > codec.MaxBatchHead:
		return nil, route.Refusal(api.CodeTooLarge, "the body is too long: its files_tar may have "+api.Size(api.MaxBatchFiles).String()+" before it is encoded in base64")
	}
	return route.InUTF8(body)
}

// chargedReader charges a draft with the memory for parsing what it reads.
type chargedReader struct {
	from io.Reader
	to   *batch.Draft
}

func (c chargedReader) Read(p []byte) (int, error) {
	n, err := c.from.Read(p)
	return n, cmp.Or(c.to.Reserve(headCopies*n), err)
}
