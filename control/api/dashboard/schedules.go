package dashboard

import (
	"net/url"
	"strconv"

	"ecs/proto/api"
)

// scheduleView puts a schedule into words.
type scheduleView struct {
	api.Schedule
	Own bool // only its owner may start a run
}

// SpecJSON returns all settings of the schedule's task.
func (s scheduleView) SpecJSON() (string, error) { return specJSON(s.Spec) }

// Badge returns the schedule's state, in the words of the overview.
func (s scheduleView) Badge() badge {
	switch {
	case s.StoppedBecause != "":
		return badge{"stopped", "bad"}
	case s.Paused:
		return badge{"paused", "off"}
	case s.Attention != nil && s.Attention.Reason == api.ScheduleFailed:
		return badge{s.Attention.Reason, "bad"}
	case s.Attention != nil:
		return badge{s.Attention.Reason, "warn"}
	}
	return badge{"active", "good"}
}

// BadgeOf returns the state of one of the schedule's runs.
func (scheduleView) BadgeOf(r api.ScheduleRun) badge {
	return badge{r.State, map[string]string{api.RunRunning: "live", api.RunSucceeded: "good", api.RunFailed: "bad", api.RunSkipped: "warn"}[r.State]}
}

type scheduleList struct {
	Schedules []scheduleView
	Pager     pager
}

func schedulesPage(t *request) error {
	f := t.query("owner", "cursor")
	q := t.owned(f)
	q.Set("limit", strconv.Itoa(perPage))
	var list api.ScheduleList
	if err := t.v.Ask("/v2/schedules?"+q.Encode(), &list); err != nil {
		return err
	}
	v := scheduleList{Pager: t.pager(f, list.Next)}
	for _, s := range list.Schedules {
		v.Schedules = append(v.Schedules, scheduleView{Schedule: s})
	}
	return t.renderLive("schedules", page{Title: "Schedules", Nav: "schedules", Data: v})
}

// ownerQuery returns the query that says whose schedule a request means, because two owners can use one name.
func ownerQuery(t *request) string { return "?" + t.query("owner").Encode() }

func schedulePage(t *request) error {
	var v scheduleView
	if err := t.v.Ask(t.subject("schedules")+ownerQuery(t), &v.Schedule); err != nil {
		return err
	}
	v.Own = v.Owner == t.r.Caller.Owner
	return t.renderLive("schedule", page{Title: "Schedule " + v.Name, Nav: "schedules", Data: v})
}

// changeSchedule returns a handler that pauses or resumes a schedule.
func changeSchedule(verb string) func(*request) error {
	return func(t *request) error {
		if err := t.v.Post(t.subject("schedules")+"/"+verb+ownerQuery(t), "", nil, new(api.Schedule)); err != nil {
			return err
		}
		t.redirect(base + "schedules/" + url.PathEscape(t.id) + ownerQuery(t))
		return nil
	}
}

func startSchedule(t *request) error { return t.post("batches", t.subject("schedules")+"/start", nil) }

func removeSchedule(t *request) error {
	if err := t.v.Delete(t.subject("schedules") + ownerQuery(t)); err != nil {
		return err
	}
	t.redirect(base + "schedules")
	return nil
}
