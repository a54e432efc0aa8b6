package batches

import (
	"log/slog"
	"net/http"
	"strings"

	"ecs/control/api/route"
	"ecs/control/codec"
	"ecs/control/state"
)

// adopt serves POST /v2/schedules/{name}/adopt.
func (h *Schedules) adopt(w http.ResponseWriter, r *route.Request) error {
	webhook, err := route.Parse(r, codec.ParseAdoption)
	if err != nil {
		return err
	}
	s, err := h.find(r)
	if err != nil {
		return err
	}
	r.Details = []slog.Attr{slog.String("former_key", s.Input.Template.Submitter()), slog.Bool("webhook", webhook != nil)}
	if err := h.Batches.Schedules.RefuseNew(r.Caller); err != nil {
		return err
	}
	if h.State.Snapshot().LogVersion() < state.LogVersionKeyLifetimes { // older nodes could not read the command
		return state.ErrLogVersionPending("adopting a schedule")
	}
	cmd := state.AdoptSchedule{Owner: s.Owner, Name: s.Name, Input: s.Input.ID(), Key: r.Caller.Key}
	if cmd.Webhook, err = h.Submitter.Admission.AdmitAdoption(r.Context(), s.Input, r.Caller, webhook); err != nil {
		return err
	}
	if err := h.Change(r.Context(), cmd, "adopt schedule "+s.Name); err != nil {
		return err
	}
	v, err := h.describe(s.Owner, s.Name)
	if err != nil {
		return err
	}
	v.Warning = h.adoptionWarning(s.Input, webhook != nil)
	return route.WriteJSON(w, http.StatusOK, v)
}

// adoptionWarning says what a schedule with this input has lost by its adoption, and which credentials it has kept.
func (h *Schedules) adoptionWarning(input *state.Batch, newWebhook bool) string {
	var warnings, kept []string
	before := input.Template
	if len(before.Webhook) > 0 && !newWebhook {
		warnings = append(warnings, "the webhook was dropped, so adopt the schedule again with one if you need it")
	}
	if names := before.Spec.SecretEnvNames; len(names) > 0 {
		kept = append(kept, "the secret variables "+strings.Join(names, ", "))
	}
	if h.Batches.Batches.HasItemSecrets(input) {
		kept = append(kept, "the items' secret variables")
	}
	if before.Spec.HasAuth {
		kept = append(kept, "the registry credentials")
	}
	if kept != nil {
		warnings = append(warnings, "the schedule keeps "+strings.Join(kept, " and ")+
			" with which it was stored, and only storing it again replaces them")
	}
	return strings.Join(warnings, "; ")
}
