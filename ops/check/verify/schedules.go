package verify

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"ecs/proto/api"
)

// scheduleChecks check the operations on schedules. The later ones use the schedule that store has made.
type scheduleChecks struct {
	caller
	name   string
	stored bool
}

// store stores a schedule that is rarely due, in case the checks are interrupted before they remove it.
func (s *scheduleChecks) store(ctx context.Context) error {
	body := fmt.Sprintf(`{"cron":"0 0 29 2 *","task":{"image":%q,"command":["true"],"retention":"10m"}}`, s.Image)
	var got api.Schedule
	err := s.wantIfOffered(ctx, http.StatusOK, &got, http.MethodPut, "/v2/schedules/"+s.name, body)
	if s.stored = err == nil; err != nil && strings.Contains(err.Error(), "restored copy") {
		return fmt.Errorf("%w: a restored copy runs no schedules", ErrSkipped)
	}
	if err == nil && got.Name != s.name {
		return fmt.Errorf("the response has the schedule %q instead of %s", got.Name, s.name)
	}
	return err
}

func (s *scheduleChecks) call(ctx context.Context, status int, into any, method, rest string) error {
	if !s.stored {
		return fmt.Errorf("%w: no schedule was stored", ErrSkipped)
	}
	_, err := s.want(ctx, status, into, method, "/v2/schedules/"+s.name+rest, "")
	return err
}

// shows returns a check of a call that responds with the schedule.
func (s *scheduleChecks) shows(method, rest string, paused bool) func(context.Context) error {
	return func(ctx context.Context) error {
		var got api.Schedule
		err := s.call(ctx, http.StatusOK, &got, method, rest)
		if err == nil && (got.Paused != paused || (len(got.Next) == 0) != paused) {
			return fmt.Errorf("the schedule has paused=%v and %d next times", got.Paused, len(got.Next))
		}
		return err
	}
}

func (s *scheduleChecks) adopt(ctx context.Context) error {
	if !s.stored {
		return fmt.Errorf("%w: no schedule was stored", ErrSkipped)
	}
	var got api.Schedule
	err := s.wantIfOffered(ctx, http.StatusOK, &got, http.MethodPost, "/v2/schedules/"+s.name+"/adopt", "")
	if err == nil && got.Name != s.name {
		return fmt.Errorf("got the schedule %q, want %s", got.Name, s.name)
	}
	return err
}

func (s *scheduleChecks) input(ctx context.Context) error {
	if !s.stored {
		return fmt.Errorf("%w: no schedule was stored", ErrSkipped)
	}
	var got api.ScheduleInput
	err := s.wantIfOffered(ctx, http.StatusOK, &got, http.MethodGet, "/v2/schedules/"+s.name+"/input", "")
	if err == nil && len(got.Items) != 1 {
		return fmt.Errorf("got %d items, want 1", len(got.Items))
	}
	return err
}

func (s *scheduleChecks) files(ctx context.Context) error {
	if !s.stored {
		return fmt.Errorf("%w: no schedule was stored", ErrSkipped)
	}
	return s.wantIfOffered(ctx, http.StatusBadRequest, nil, http.MethodGet, "/v2/schedules/"+s.name+"/files?item=1", "")
}

func (s *scheduleChecks) start(ctx context.Context) error {
	var got api.Batch
	if err := s.call(ctx, http.StatusAccepted, &got, http.MethodPost, "/start"); err != nil {
		return err
	}
	_, err := s.want(ctx, http.StatusOK, &got, http.MethodGet, "/v2/batches/"+s.name+"?wait=60s", "")
	if err == nil && got.Counts.Succeeded != 1 {
		return errors.New("the run has not succeeded")
	}
	return err
}

func (s *scheduleChecks) all(cluster *clusterChecks) []Check {
	return []Check{
		{"setSchedule", "store a schedule", s.store},
		{"getSchedule", "return its next times", s.shows(http.MethodGet, "", false)},
		{"getScheduleInput", "return its items", s.input},
		{"getScheduleFiles", "refuse the files of an item that it lacks", s.files},
		{"pauseSchedule", "pause that schedule", s.shows(http.MethodPost, "/pause", true)},
		{"resumeSchedule", "resume that schedule", s.shows(http.MethodPost, "/resume", false)},
		{"adoptSchedule", "take that schedule over", s.adopt},
		{"startSchedule", "run it now, and find the run by its name", s.start},
		{"removeSchedule", "remove that schedule", func(ctx context.Context) error { return s.call(ctx, http.StatusNoContent, nil, http.MethodDelete, "") }},
		{"listSchedules", "refuse to list schedules with an unknown parameter", cluster.refuses(http.MethodGet, "/v2/schedules?unknown", "")},
	}
}
