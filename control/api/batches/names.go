package batches

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"ecs/control/api/route"
	"ecs/control/batch"
	"ecs/control/codec"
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
	if b := sn.NewestRun(r.Caller.Owner, name); b != nil {
		return b, nil
	}
	why := fmt.Sprintf("%s has no batch named %s", access.OwnerText(r.Caller.Owner), name)
	others := slices.Collect(sn.BatchesNamed(r.Caller.Owner, name))
	switch s := sn.Schedules().Find(r.Caller.Owner, name); {
	case s != nil && s.StartedSeq == 0:
		why = fmt.Sprintf("the schedule %s has not run yet; `ecsctl schedules start %[1]s` runs it now", name)
	case s != nil:
		why = fmt.Sprintf("the newest run of %s has expired or was deleted; `ecsctl schedules show %[1]s` says how it ended", name)
	case len(others) > 0:
		why = fmt.Sprintf("the newest run of %s has expired or was deleted", name)
	}
	if len(others) > 0 {
		why += fmt.Sprintf("; to use another batch of that name, give its ID, such as %s", others[len(others)-1].ID())
	}
	return nil, route.Refusal(api.CodeNotFound, cmp.Or(h.Schedules.WhyOutdated(sn, r.Caller.Owner, name, nil), why))
}

// maxListed is how many batches whyAmbiguous lists.
const maxListed = 10

// whyAmbiguous returns api.Batch.AmbiguousBecause for the newest run of a name, and for the caller's key.
func whyAmbiguous(sn *state.Snapshot, run *state.Batch, key string, now time.Time) string {
	isOwn := func(b *state.Batch) bool { return access.SameHolder(b.Template.Submitter(), key) }
	retries := batch.RetriesOf(sn, run)
	meant := []*state.Batch{run}
	for _, b := range slices.Backward(slices.Collect(sn.BatchesNamed(run.Template.Owner, run.Name))) {
		// The caller may mean a finished batch of their own, if the name stands for a team-mate's or for an earlier one.
		isHidden := b.Template.Seq > run.Template.Seq || run.InputOf == "" && !isOwn(run)
		isOwnRun := b.InputOf == "" && b.RetryOf == "" && isOwn(b)
		isOther := b.ID() != run.ID() && !slices.Contains(retries, b)
		if isOther && (!b.Finished() && !b.Uploading() || isOwnRun && isHidden) {
			meant = append(meant, b)
		}
	}
	if len(meant) == 1 {
		return ""
	}
	var lines []string
	for _, b := range meant[:min(len(meant), maxListed)] {
		submitter := b.Template.Submitter()
		age := max(0, now.Sub(b.Template.SubmittedAt)).Round(time.Second)
		lines = append(lines, fmt.Sprintf("%s of the key %s, %s old, %s",
			b.ID(), access.KeyLabel(submitter, codec.KeyName(sn, submitter)), age, codec.RenderListedBatch(b).State))
	}
	if len(meant) > maxListed {
		lines = append(lines, fmt.Sprintf("and %d more", len(meant)-maxListed))
	}
	return fmt.Sprintf("the name %s may mean several batches, so give an ID instead:\n%s", run.Name, strings.Join(lines, "\n"))
}

// ownUnfinished returns api.Batch.OwnUnfinished for the newest run of a name, and for the caller's key.
func ownUnfinished(sn *state.Snapshot, run *state.Batch, key string) (id string) {
	isOwnRun := func(b *state.Batch) bool {
		byHand := b.Unscheduled || b.InputOf == "" && b.RetryOf == ""
		return byHand && b.Timing == nil && access.SameHolder(b.Template.Submitter(), key)
	}
	if isOwnRun(run) {
		return ""
	}
	for b := range sn.BatchesNamed(run.Template.Owner, run.Name) {
		isOpen := isOwnRun(b) && !b.Finished() && !b.Uploading()
		if isOpen && !slices.Contains(batch.RetriesOf(sn, run), b) {
			id = string(b.ID())
		}
	}
	return id
}

// notFound returns the refusal of a route that needs a batch's ID, and was given something else.
func (h *Resource) notFound(r *route.Request) error {
	for b := range h.State.Snapshot().BatchesNamed(r.Caller.Owner, r.PathValue("id")) {
		return route.Refusal(api.CodeNotFound, "this route needs the ID of a batch instead of its name; GET /v2/batches/"+b.Name+" returns the ID of the newest run")
	}
	return errNoSuchBatch
}
