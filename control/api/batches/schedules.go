package batches

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"mime"
	"net/http"
	"strings"
	"time"

	"ecs/control/api/route"
	"ecs/control/batch"
	"ecs/control/codec"
	"ecs/control/observe/history"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/crontab"
	"ecs/internal/task"
	"ecs/proto/api"
)

// shownTimes is how many of its next times a single schedule is shown with.
const shownTimes = 5

// Schedules serves /v2/schedules. It is in this package because a schedule's input is received like a batch.
type Schedules struct {
	*route.Env
	Batches *Resource
}

// Routes returns the routes of the resource.
func (h *Schedules) Routes() []route.Route {
	return []route.Route{
		{Method: "GET", Path: "/v2/schedules", Role: access.Read, Handle: h.list, Query: "limit cursor owner"},
		{Method: "PUT", Path: "/v2/schedules/:name", Role: access.Run, Handle: h.put, Body: batchBody},
		{Method: "GET", Path: "/v2/schedules/:name", Role: access.Read, Handle: h.get, Query: "owner"},
		{Method: "GET", Path: "/v2/schedules/:name/input", Role: access.Run, Handle: h.input, Query: "cursor owner",
			Audit: route.AuditAlways},
		{Method: "GET", Path: "/v2/schedules/:name/files", Role: access.Run, Handle: h.files, Query: "item owner",
			Audit: route.AuditAlways},
		{Method: "DELETE", Path: "/v2/schedules/:name", Role: access.Run, Handle: h.change(state.ChangeSchedule{Remove: true}), Query: "owner"},
		{Method: "POST", Path: "/v2/schedules/:name/pause", Role: access.Run, Handle: h.change(state.ChangeSchedule{Paused: true}), Query: "owner"},
		{Method: "POST", Path: "/v2/schedules/:name/resume", Role: access.Run, Handle: h.change(state.ChangeSchedule{}), Query: "owner"},
		{Method: "POST", Path: "/v2/schedules/:name/start", Role: access.Run, Handle: h.start, Query: "at"},
		{Method: "POST", Path: "/v2/schedules/:name/adopt", Role: access.Run, Handle: h.adopt, Body: route.UpTo(64 << 10)},
	}
}

// put serves PUT /v2/schedules/{name}.
func (h *Schedules) put(w http.ResponseWriter, r *route.Request) error {
	body, err := r.OpenBody()
	if err != nil {
		return err
	}
	draft := h.Batches.Batches.NewDraft(r.Caller.Owner)
	defer draft.Close()
	head, err := h.read(r, body, draft)
	if err != nil {
		draft.Close()
		h.Batches.refuseAndDrain(w, r, body, err)
		return nil
	}
	if err := h.State.Sync(r.Context()); err != nil {
		return err
	}
	if h.State.Snapshot().LogVersion() < state.LogVersionReadBack && crontab.NeedsNewParser(head.Timing.Cron) {
		return state.ErrLogVersionPending("a cron expression whose step leaves only one value")
	}
	// The state checks this again when the input is complete, but only once an upgrade is finalized.
	if err := h.State.Snapshot().RefuseReplacement(r.Caller.Owner, r.Caller.Key, head.Timing); err != nil {
		return err
	}
	h.Batches.Schedules.NoteLateRuns(r.Caller.Owner, head.Timing)
	replaced := h.summary(r.Caller.Owner, head.Timing.Name)
	r.Header.Del(api.HeaderIdempotencyKey) // repeating the request does no harm
	got, err := h.Submitter.Submit(r, submissionOf(head, draft))
	if err != nil {
		return err
	}
	input := got.Batch
	r.Details = append(r.Details, slog.String("cron", input.Timing.Cron), slog.String("time_zone", input.Timing.TimeZone), slog.Int("items", input.Items))
	v, status := codec.RenderSchedule(input), http.StatusOK
	if input.AwaitsFiles() || input.AwaitsItemFiles() {
		v.Upload, status = string(input.ID()), http.StatusAccepted
	} else if v, err = h.describe(r.Caller.Owner, v.Name); err != nil {
		return err
	}
	v.Warning, v.Replaced = h.inputWarning(input), replaced
	return route.WriteJSON(w, status, v)
}

// read parses the body of a schedule like Resource.read. A body that is not in lines describes a single task.
func (h *Schedules) read(r *route.Request, body io.Reader, draft *batch.Draft) (*codec.BatchHead, error) {
	name := r.PathValue("name")
	if err := api.CheckName(name); err != nil {
		return nil, route.Refusal(api.CodeBadRequest, err.Error())
	}
	if err := h.Batches.Schedules.RefuseNew(r.Caller); err != nil {
		return nil, err
	}
	parse := func(line []byte) (*codec.BatchHead, error) { return codec.ParseScheduleHead(line, name) }
	if kind, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")); kind == api.BatchType {
		return h.Batches.read(body, draft, parse)
	}
	text, err := readCharged(body, draft)
	if err != nil {
		return nil, err
	}
	head, err := parse(text)
	if refusal, ok := errors.AsType[*task.Error](err); ok && refusal.Code == task.CodeBadRequest {
		refusal.Message += "; a schedule with a line for each item needs the Content-Type " + api.BatchType
	}
	if err == nil && !h.Batches.Keeper.HasStore() {
		err = head.RefuseWithoutStore()
	}
	if err != nil {
		return nil, err
	}
	labels := map[string]string{api.NameLabel: name} // so that commands such as ecsctl logs find the newest task
	maps.Copy(labels, head.Spec.Labels)
	head.Spec.Labels = labels
	return head, cmp.Or(draft.Add(batch.Item{}), draft.Complete(head.Spec.FilesTar))
}

// describe returns a schedule with its next times and all its last runs.
func (h *Schedules) describe(owner, name string) (api.Schedule, error) {
	sn := h.State.Snapshot()
	s := sn.Schedules().Find(owner, name)
	if s == nil {
		return api.Schedule{}, state.ErrNoSchedule
	}
	v := h.Batches.Schedules.Describe(sn, s, shownTimes, len(s.Runs))
	v.ItemPattern, v.Columns = h.Batches.Batches.PatternOf(s.Input), s.Input.Columns
	return v, nil
}

func (h *Schedules) respond(w http.ResponseWriter, s *state.Schedule) error {
	v, err := h.describe(s.Owner, s.Name)
	if err != nil {
		return err
	}
	return route.WriteJSON(w, http.StatusOK, v)
}

// find returns the current state of the schedule that a request names. Operators may name that of another owner.
func (h *Schedules) find(r *route.Request) (*state.Schedule, error) {
	whose, err := h.State.Select(r, "schedules")
	if err != nil {
		return nil, err
	}
	if err := h.State.Sync(r.Context()); err != nil {
		return nil, err
	}
	s := h.State.Snapshot().Schedules().Find(whose.Owner, r.PathValue("name"))
	if s == nil {
		return nil, route.Refusal(api.CodeNotFound, fmt.Sprintf("%s has no schedule %.140q; `ecsctl schedules ls` lists the names", route.OwnerText(r, whose.Owner), r.PathValue("name")))
	}
	h.Audit.Read(r, s.Owner, "schedule", s.Name)
	return s, nil
}

// get serves GET /v2/schedules/{name}.
func (h *Schedules) get(w http.ResponseWriter, r *route.Request) error {
	s, err := h.find(r)
	if err != nil {
		return err
	}
	return h.respond(w, s)
}

// change returns the handler of a route that pauses, resumes or removes a schedule.
func (h *Schedules) change(how state.ChangeSchedule) func(http.ResponseWriter, *route.Request) error {
	return func(w http.ResponseWriter, r *route.Request) error {
		s, err := h.find(r)
		if err != nil {
			return err
		}
		cmd := how
		cmd.Owner, cmd.Name = s.Owner, s.Name
		r.Details = append(r.Details, slog.String("schedule_owner", s.Owner))
		if cmd.Remove {
			cmd.MissedAt = h.Batches.Schedules.MissedAt(h.State.Snapshot(), s)
		} else if !cmd.Paused {
			if err := h.Batches.Schedules.RefuseResume(r.Context(), s); err != nil {
				return err
			}
		}
		if err := h.Change(r.Context(), cmd, "change schedule "+s.Name); err != nil || cmd.Remove {
			return route.NoContent(w, err)
		}
		return h.respond(w, s)
	}
}

// start serves POST /v2/schedules/{name}/start.
func (h *Schedules) start(w http.ResponseWriter, r *route.Request) error {
	key, err := r.IdempotencyKey()
	if err != nil {
		return err
	}
	s, err := h.find(r)
	if err != nil {
		return err
	}
	var at time.Time
	if r.Query.Has("at") {
		if at, err = h.Batches.Schedules.ParseTime(s, r.Query.Get("at")); err != nil {
			return route.BadParameter("at", "cannot be used: "+err.Error())
		}
		r.Details = append(r.Details, slog.Time("at", at))
	}
	b, err := h.Batches.Schedules.Start(r.Context(), s, at, key)
	return h.Batches.respondWithNew(w, r, b, err)
}

// list serves GET /v2/schedules. The cursor is the name and the owner of the page's first schedule.
func (h *Schedules) list(w http.ResponseWriter, r *route.Request) error {
	limit, errLimit := r.Limit(api.DefaultList, api.MaxList)
	whose, errOwner := h.State.Select(r, "schedules")
	if err := cmp.Or(errLimit, errOwner); err != nil {
		return err
	}
	name, owner, whole := strings.Cut(r.Query.Get("cursor"), "~")
	if name != "" && !whole {
		return route.BadCursor()
	}
	if err := h.State.Sync(r.Context()); err != nil {
		return err
	}
	ofOne := whose.Owner != history.AllOwners
	if ofOne {
		owner = whose.Owner
	}
	sn, page, size := h.State.Snapshot(), api.ScheduleList{Schedules: []api.Schedule{}}, int64(0)
	for s := range sn.Schedules().From(owner, name) {
		if ofOne && s.Owner != owner {
			break
		}
		if !whose.Has(s.Owner, s.Input.Template.SubmittedBy) {
			continue
		}
		if len(page.Schedules) == limit || size > route.MaxPageBytes {
			page.Next = s.Name + "~" + s.Owner
			break
		}
		page.Schedules, size = append(page.Schedules, h.Batches.Schedules.Describe(sn, s, 1, 1)), size+state.Size(s.Input.Template)
	}
	return route.WriteJSON(w, http.StatusOK, page)
}
