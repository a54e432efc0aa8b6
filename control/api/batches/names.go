package batches

import (
	"cmp"
	"fmt"

	"ecs/control/api/route"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/proto/api"
)

// findNewestRun returns the first batch of the newest run that has the name in the request's path.
func (h *Resource) findNewestRun(r *route.Request) (*state.Batch, error) {
	if err := h.State.Sync(r.Context()); err != nil {
		return nil, err
	}
	sn, name := h.State.Snapshot(), r.PathValue("id")
	why := fmt.Sprintf("%s has no batch named %s", access.OwnerText(r.Caller.Owner), name)
	if s := sn.Schedules().Find(r.Caller.Owner, name); s != nil && s.StartedSeq == 0 {
		why = fmt.Sprintf("the schedule %s has not run yet; `ecsctl schedules start %[1]s` runs it now", name)
	} else if s != nil {
		why = fmt.Sprintf("the newest run of %s has expired or was deleted; `ecsctl schedules show %[1]s` says how it ended", name)
	}
	for b := range sn.BatchesNamed(r.Caller.Owner, name) {
		if !b.Superseded && b.RetryOf == "" {
			return b, nil
		}
		why = fmt.Sprintf("the newest run of %s has expired or was deleted; to use another batch of that name, give its ID, such as %s", name, b.ID())
	}
	return nil, route.Refusal(api.CodeNotFound, cmp.Or(h.Schedules.WhyOutdated(sn, r.Caller.Owner, name, nil), why))
}

// notFound returns the refusal of a route that needs a batch's ID, and was given something else.
func (h *Resource) notFound(r *route.Request) error {
	for b := range h.State.Snapshot().BatchesNamed(r.Caller.Owner, r.PathValue("id")) {
		return route.Refusal(api.CodeNotFound, "this route needs the ID of a batch instead of its name; GET /v2/batches/"+b.Name+" returns the ID of the newest run")
	}
	return errNoSuchBatch
}
