package batches

import (
	"log/slog"
	"net/http"

	"ecs/control/api/route"
	"ecs/control/codec"
	"ecs/control/state"
	"ecs/proto/api"
)

// update serves POST /v2/batches/{id}/update.
func (h *Resource) update(w http.ResponseWriter, r *route.Request) error {
	body, err := r.ReadBody()
	if err != nil {
		return err
	}
	cmd, err := codec.ParseBatchUpdate(body)
	if err != nil {
		return err
	}
	b, err := h.findCurrent(r)
	if err != nil {
		return err
	}
	changesPace := cmd.Parallel != 0 || cmd.Rate != nil
	if changesPace && b.Template.Owner != r.Caller.Owner {
		return route.Refusal(api.CodeForbidden, "only its owner may change the pace of a batch, but you may pause it")
	}
	if h.State.Snapshot().LogVersion() < state.LogVersionBatchUpdates { // older nodes could not read the command
		return state.ErrLogVersionPending("changing a batch")
	}
	cmd.Batch = b.ID()
	if err := h.Batches.Update(r.Context(), cmd); err != nil {
		return err
	}
	if b = h.State.Snapshot().Batch(cmd.Batch); b == nil {
		return errNoSuchBatch
	}
	r.Details = append(r.Details, slog.String("batch", string(b.ID())), slog.Int("parallel", b.Parallel),
		slog.Float64("rate", b.Rate), slog.Bool("paused", b.Paused))
	v := codec.RenderBatch(b)
	if changesPace && b.InputOf != "" {
		v.Warning = "the schedule " + b.Name + " is unchanged, so store it again to change its later runs too"
	}
	return route.WriteJSON(w, http.StatusOK, v)
}
