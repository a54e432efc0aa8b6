// Package usage serves the report of what each key or team has used.
package usage

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"

	"ecs/control/api/route"
	"ecs/control/codec"
	"ecs/control/observe/history"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/proto/api"
)

// maxUsageRows limits the rows (one per owner and day) of a JSON answer, which is held in memory. CSV has no limit.
const maxUsageRows = 100_000

// Resource serves /v2/usage.
type Resource struct{ *route.Env }

// Routes returns the routes of the resource.
func (h *Resource) Routes() []route.Route {
	return []route.Route{
		{Method: "GET", Path: "/v2/usage", Role: access.Read, Handle: h.get, Query: "owner days totals format"},
	}
}

// get serves GET /v2/usage.
func (h *Resource) get(w http.ResponseWriter, r *route.Request) error {
	o, err := usageOptionsOf(r)
	if err != nil {
		return err
	}
	if err := h.State.Sync(r.Context()); err != nil {
		return err
	}
	sn, last := h.State.Snapshot(), state.DayOf(h.Now())
	if sn.LogVersion() < state.LogVersionUsage {
		return state.ErrLogVersionPending("counting usage")
	}
	first := last - state.Day(o.Days-1)
	owners, rows := []string{o.Owner}, 0
	if o.Owner == history.AllOwners {
		owners, rows = ownersWithUsage(sn, first)
	} else if o.Owner != r.Caller.Owner {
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
	if r.Query.Get("format") == "csv" {
		w.Header().Set("Content-Type", "text/csv; charset=utf-8")
		w.Header().Set("Content-Disposition", `attachment; filename="ecs-usage.csv"`)
		if codec.WriteUsageCSV(w, each, codec.RenderDay(last), o.Totals) != nil {
			panic(http.ErrAbortHandler)
		}
		return nil
	}
	if rows > maxUsageRows && !o.Totals {
		return route.BadParameter("days", fmt.Sprintf("gives %d rows, and at most %d are possible: ask for fewer days, one owner, the totals, or CSV", rows, maxUsageRows))
	}
	return route.WriteJSON(w, http.StatusOK, api.UsageReport{From: codec.RenderDay(first), To: codec.RenderDay(last), Owners: slices.AppendSeq([]api.OwnerUsage{}, each)})
}

// usageOptionsOf reads the parameters, and fills in their defaults.
func usageOptionsOf(r *route.Request) (o api.UsageOptions, err error) {
	if format := r.Query.Get("format"); format != "" && format != "json" && format != "csv" {
		return o, route.BadParameter("format", "must be json or csv")
	}
	if o.Days, err = strconv.Atoi(cmp.Or(r.Query.Get("days"), strconv.Itoa(state.UsageDays))); err != nil || o.Days < 1 || o.Days > state.UsageDays {
		return o, route.BadParameter("days", fmt.Sprintf("must be a number from 1 to %d", state.UsageDays))
	}
	if o.Totals, err = r.Bool("totals"); err != nil {
		return o, err
	}
	if o.Owner = r.Query.Get("owner"); o.Owner == "" && r.IsOperator() {
		o.Owner = history.AllOwners
	}
	o.Owner, err = r.ListedOwner(o.Owner, "usage")
	return o, err
}

// ownersWithUsage returns the sorted owners who have usage since the given day or have stored bytes. rows is the number of
// usage rows, one per owner and day.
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
		return route.BadParameter("owner", "is a key of a team, whose usage is counted together: ask for "+k.Owner())
	}
	for k := range sn.Keys() {
		if k.Owner() == name {
			return nil
		}
	}
	if known, _ := ownersWithUsage(sn, 0); slices.Contains(known, name) {
		return nil
	}
	return route.BadParameter("owner", "has no usage, and is neither the id of a key nor a team in the form "+access.TeamOwner("NAME"))
}
