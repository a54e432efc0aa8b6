package batches

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strconv"
	"strings"

	"ecs/control/api/route"
	"ecs/control/intake"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
)

// findInput returns the input of the caller's own schedule, and its task with the decrypted stdin and files. Operators and
// admins get no other owner's, just as they cannot enter another owner's task.
func (h *Schedules) findInput(r *route.Request) (*state.Batch, *task.Spec, error) {
	if cmp.Or(r.Query.Get("owner"), r.Caller.Owner) != r.Caller.Owner {
		return nil, nil, route.Refusal(api.CodeForbidden, "only its owner may read the input and the files of a schedule")
	}
	s, err := h.find(r)
	if err != nil {
		return nil, nil, err
	}
	secrets, err := h.Batches.Batches.OpenSecrets(s.Input)
	if err != nil {
		return nil, nil, err
	}
	spec := s.Input.Template.Spec
	spec.ShowInput(secrets)
	return s.Input, &spec, nil
}

// input serves GET /v2/schedules/{name}/input. The cursor is the ID of the input and the index of the page's first item.
func (h *Schedules) input(w http.ResponseWriter, r *route.Request) error {
	input, spec, err := h.findInput(r)
	if err != nil {
		return err
	}
	id, first, _ := strings.Cut(cmp.Or(r.Query.Get("cursor"), string(input.ID())+"~0"), "~")
	index, err := strconv.Atoi(first)
	switch {
	case err != nil || index < 0:
		return route.BadCursor()
	case id != string(input.ID()):
		return route.Refusal(api.CodeStale, "the schedule has been replaced since the first page; read its input again")
	}
	page := api.ScheduleInput{Items: []api.BatchItem{}}
	items := h.Batches.Batches.Items(input)
	for size := 0; index < input.Items && len(page.Items) < api.MaxList && size < route.MaxPageBytes; index++ {
		item, err := items.Get(index)
		if err != nil {
			return err
		}
		v := api.BatchItem{Args: item.Args, Env: item.Env, Name: item.Name, Cells: item.Cells, Line: item.Line, Row: item.Row}
		if item.Stdin == nil {
			item.Stdin = spec.Stdin
		}
		if len(item.Stdin) > 0 {
			v.Stdin = new(api.NewContent(item.Stdin))
		}
		page.Items = append(page.Items, v)
		size += item.LabelBytes() + len(item.Stdin) + len(strings.Join(item.Args, " ")) + len(strings.Join(item.Env, " "))
	}
	if index < input.Items {
		page.Next = fmt.Sprintf("%s~%d", id, index)
	}
	return route.WriteJSON(w, http.StatusOK, page)
}

// files serves GET /v2/schedules/{name}/files.
func (h *Schedules) files(w http.ResponseWriter, r *route.Request) error {
	input, spec, err := h.findInput(r)
	if err != nil {
		return err
	}
	index, err := r.Offset("item", 0)
	if err != nil {
		return err
	}
	if index >= int64(input.Items) {
		return route.BadParameter("item", fmt.Sprintf("counts from 0, and the schedule's number of items is %d", input.Items))
	}
	r.Details = append(r.Details, slog.Int64("item", index))
	memory := h.Batches.Batches.NewDraft(r.Caller.Owner)
	defer memory.Close()
	if err := memory.Reserve(int(spec.FilesTarSize)); err != nil {
		return err
	}
	tars, errTars := h.Batches.Batches.TarsOf(input)
	listed, errListed := intake.TarOf(spec.Files, input.StoredAt)
	if err := cmp.Or(errTars, errListed); err != nil {
		return err
	}
	r.RemoveDeadline()
	err = h.Batches.Keeper.ReadInput(r.Context(), input, int(index), append(tars, listed), func(tar io.Reader) error {
		return sendTar(w, tar)
	})
	if err == nil || errors.As(err, new(*task.Error)) || r.Context().Err() != nil {
		return err
	}
	// The store's error may name its address, which only operators may know.
	h.Log.WarnContext(r.Context(), "could not read the files of a schedule", "batch", input.ID(), "err", err)
	return route.Refusal(api.CodeBusy, "the object store does not return the files now; "+
		"try again later, or ask an operator to run `ecsctl doctor`")
}

// sendTar responds with a tar. It returns an error only if the beginning cannot be read.
func sendTar(w http.ResponseWriter, tar io.Reader) error {
	from := bufio.NewReader(tar)
	if _, err := from.Peek(from.Size()); err != nil && err != io.EOF {
		return err
	}
	w.Header().Set("Content-Type", "application/x-tar")
	if _, err := io.Copy(w, from); err != nil {
		panic(http.ErrAbortHandler)
	}
	return nil
}
