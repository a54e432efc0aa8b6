package schedule

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"ecs/control/batch"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/crontab"
	"ecs/test/fake/schedules"
)

func TestWhichRunsNeedAttention(t *testing.T) {
	times, _ := crontab.ParseIn("@daily", "")
	good, bad := state.Run{Batch: "g", Ends: &state.ItemEnds{Succeeded: 1}}, state.Run{Batch: "b", Ends: &state.ItemEnds{Failed: 1}}
	running, skipped, paused := state.Run{Batch: "r"}, state.Run{Reason: "why"}, state.Run{Reason: state.ReasonPaused}
	for name, c := range map[string]struct {
		runs []state.Run
		want string
	}{
		"none":                    {nil, ""},
		"good again":              {[]state.Run{good, bad}, ""},
		"running after a failure": {[]state.Run{running, bad}, "failed"},
		"refused":                 {[]state.Run{{Refused: true}, good}, "failed"},
		"skipped":                 {[]state.Run{skipped, running}, "overdue"},
		"running after a skip":    {[]state.Run{running, skipped, good}, ""},
		"resumed":                 {[]state.Run{paused, good}, ""},
		"resumed after a failure": {[]state.Run{paused, bad}, "failed"},
	} {
		if got := statusOfRuns(times, c.runs); got.Reason != c.want {
			t.Errorf("%s: got %+v, want %q", name, got, c.want)
		}
	}
}

type validKeys struct{}

func (validKeys) Behind() bool { return false }

func (validKeys) Holder(key string) (access.Principal, string, bool) {
	return access.Principal{Key: key, Owner: key, Role: access.Run}, "", true
}

type snapshots struct {
	batch.Log
	store *schedules.State
}

func (s snapshots) Snapshot() *state.Snapshot { return s.store.Snapshot() }

func TestTenThousandSchedulesMakeFourSeries(t *testing.T) {
	s := schedules.New(t)
	for i := range 10_000 {
		s.Monthly(fmt.Sprint("s", i))
	}
	s.Do(state.ChangeSchedule{Owner: schedules.Owner, Name: "s0", Paused: true})
	x := &Service{State: snapshots{store: s}, Keys: validKeys{}, Now: func() time.Time { return s.Now.AddDate(0, 1, 0) }}
	got, began := make(map[string]float64), time.Now()
	x.Measure(func(name string, value float64, labels ...string) { got[fmt.Sprint(name, labels)] = value })
	t.Logf("measuring took %s", time.Since(began))
	const gauge = "ecs_schedules_needing_attention"
	want := map[string]float64{gauge + "[overdue]": 9999, gauge + "[failed]": 0, gauge + "[stopped]": 0, "ecs_schedules_paused[]": 1}
	if !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestDueTimesAreComputedOnlyWhenTheyChange(t *testing.T) {
	const count = 20
	s := schedules.New(t)
	store := func(name, cron string) {
		s.Batch(state.Batch{Items: 1, Timing: &state.Timing{Name: name, Cron: cron, TimeZone: "UTC"}})
	}
	for i := range count {
		store(fmt.Sprint("s", i), "0 0 * feb mon#5")
	}
	x := &Service{State: snapshots{store: s}, Keys: validKeys{}, Now: func() time.Time { return s.Now.AddDate(0, 0, 2) }}
	overdue := func() (n int) {
		for range x.Notices(s.Snapshot(), func(string) bool { return true }) {
			n++
		}
		return n
	}
	if got := testing.AllocsPerRun(1, func() { overdue() }); got > count {
		t.Errorf("a second look took %v allocations, so it has parsed the expressions again", got)
	}
	if store("s0", "@daily"); overdue() != 1 {
		t.Error("the new times of a schedule do not count")
	}
	for i := range 10 * count {
		store(fmt.Sprint("gone", i), "@yearly")
		overdue()
		s.Do(state.ChangeSchedule{Owner: schedules.Owner, Name: fmt.Sprint("gone", i), Remove: true})
	}
	if n := len(x.due.known); n > 3*count {
		t.Errorf("got %d entries for %d schedules", n, count)
	}
}
