package api

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"ecs/control/codec"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/proto/api"
)

// maxUsageRows limits the days of all owners in one JSON answer, which is held in memory. CSV has no limit.
const maxUsageRows = 100_000

// usageHandler serves /v2/usage.
type usageHandler struct {
	state *stateView
	now   func() time.Time
}

// get serves GET /v2/usage.
func (h *usageHandler) get(w http.ResponseWriter, r *http.Request) error {
	q, err := query(r, []string{"owner", "days", "totals", "format"})
	if err != nil {
		return err
	}
	o, err := usageOptionsOf(r, q)
	if err != nil {
		return err
	}
	if err := h.state.sync(r.Context()); err != nil {
		return err
	}
	sn, last := h.state.Snapshot(), state.DayOf(h.now())
	if sn.LogVersion() < state.LogVersionUsage {
		return state.ErrLogVersionPending("counting usage")
	}
	first := last - state.Day(o.Days-1)
	owners, rows := []string{o.Owner}, 0
	if o.Owner == allOwners {
		owners, rows = ownersWithUsage(sn, first)
	} else if o.Owner != exchangeOf(r).owner {
		if err := checkOwner(sn, o.Owner); err != nil {
			return err
		}
	}
	each := func(yield func(api.OwnerUsage) bool) {
		for _, owner := range owners {
			if !yield(codec.RenderUsage(sn, owner, first, last, !o.Totals)) {
				return
			}
		}
	}
	if q.Get("format") == "csv" {
		w.Header().Set("Content-Type", "text/csv; charset=utf-8")
		w.Header().Set("Content-Disposition", `attachment; filename="ecs-usage.csv"`)
		if codec.WriteUsageCSV(w, each, codec.RenderDay(last), o.Totals) != nil {
			panic(http.ErrAbortHandler)
		}
		return nil
	}
	if rows > maxUsageRows && !o.Totals {
		return badParameter("days", fmt.Sprintf("gives %d rows, and at most %d are possible: ask for fewer days, one owner, the totals, or CSV", rows, maxUsageRows))
	}
	return writeJSON(w, http.StatusOK, api.UsageReport{From: codec.RenderDay(first), To: codec.RenderDay(last), Owners: slices.AppendSeq([]api.OwnerUsage{}, each)})
}

// usageOptionsOf reads the parameters, and fills in their defaults.
func usageOptionsOf(r *http.Request, q url.Values) (o api.UsageOptions, err error) {
	if format := q.Get("format"); format != "" && format != "json" && format != "csv" {
		return o, badParameter("format", "must be json or csv")
	}
	if o.Days, err = strconv.Atoi(cmp.Or(q.Get("days"), strconv.Itoa(state.UsageDays))); err != nil || o.Days < 1 || o.Days > state.UsageDays {
		return o, badParameter("days", fmt.Sprintf("must be a number from 1 to %d", state.UsageDays))
	}
	if o.Totals, err = boolOf(q, "totals"); err != nil {
		return o, err
	}
	if o.Owner = q.Get("owner"); o.Owner == "" && isOperator(r) {
		o.Owner = allOwners
	}
	o.Owner, err = listedOwner(r, o.Owner, "usage")
	return o, err
}

// ownersWithUsage returns the owners who have used anything since a day or keep any bytes, sorted, and
// how many days they have together.
func ownersWithUsage(sn *state.Snapshot, first state.Day) (owners []string, rows int) {
	found := make(map[string]bool)
	for u := range sn.UsageSince(first) {
		found[u.Owner], rows = true, rows+1
	}
	for s := range sn.Stored() {
		found[s.Owner] = true
	}
	return slices.Sorted(maps.Keys(found)), rows
}

// checkOwner refuses a name under which nothing is counted, because a report of zeros would mislead.
func checkOwner(sn *state.Snapshot, name string) error {
	if k := sn.Key(name); k != nil && k.Team != "" {
		return badParameter("owner", "is a key of a team, whose usage is counted together: ask for "+k.Owner())
	}
	for k := range sn.Keys() {
		if k.Owner() == name {
			return nil
		}
	}
	if known, _ := ownersWithUsage(sn, 0); slices.Contains(known, name) {
		return nil
	}
	return badParameter("owner", "has no usage, and is neither the id of a key nor a team in the form "+access.TeamOwner("NAME"))
}
