package simulation_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/harness/scale"
	"ecs/test/simulation"
)

// wallClock is the clock of schedules. It can be set, and runs faster than the bubble's, so that a night takes minutes.
type wallClock struct {
	mu           sync.Mutex
	speed        time.Duration
	shown, setAt time.Time
	ahead        map[string]time.Duration // by node
}

func (w *wallClock) set(to time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.shown, w.setAt = to, time.Now()
}

func (w *wallClock) read(node string) time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.shown.IsZero() {
		return time.Now()
	}
	return w.shown.Add(w.speed*time.Since(w.setAt) + w.ahead[node])
}

func utc(text string) time.Time {
	at, _ := time.Parse("2006-01-02 15:04", text)
	return at
}

func TestSchedulesRunThroughFaultsAndChangesOfTheClocks(t *testing.T) {
	first, last := uint64(1), uint64(scale.Of(2, *seeds))
	if *seed != 0 {
		first, last = *seed, *seed
	}
	for s := first; s <= last; s++ {
		t.Run(fmt.Sprintf("seed=%d", s), func(t *testing.T) {
			t.Parallel()
			// Berlin's clocks skip 02:30 in the first night, and show it twice in the second.
			night := [][2]time.Time{{utc("2027-03-27 23:30"), utc("2027-03-28 01:00")}, {utc("2027-10-30 23:30"), utc("2027-10-31 00:30")}}[s%2]
			clock := &wallClock{speed: 30, ahead: map[string]time.Duration{"c1": -7 * time.Minute, "c3": 11 * time.Minute}}
			simulation.Bubble(t, simulation.Options{Seed: s, SnapshotEntries: 50, ScheduleClock: clock.read}, func(c *simulation.Cluster) {
				aTroubledNight(c, clock, night[0], night[1])
			})
		})
	}
}

func aTroubledNight(c *simulation.Cluster, clock *wallClock, began, nightly time.Time) {
	const step = 10 * time.Minute // 20 s of the bubble
	client, runs := c.Client.As("user"), make(map[string]map[time.Time]state.Run)
	for name, cron := range map[string]string{"nightly": "30 2 * * *", "alone": "*/10 * * * *", "overlapping": "*/10 * * * *"} {
		r := aSchedule(name, cron, "sleep", "25s")
		r.TimeZone, r.Overlap, runs[name] = "Europe/Berlin", name == "overlapping", make(map[time.Time]state.Run)
		must(client.ScheduleTask(c.T.Context(), r))
	}
	collect := func() {
		c.Until(time.Minute, "a leader", func() bool { return c.Leader() != nil })
		for s := range c.Leader().Snapshot().Schedules().All() {
			for _, r := range s.Runs {
				if known, ok := runs[s.Name][r.DueAt]; ok && known.Batch != r.Batch {
					c.T.Fatalf("%s has two records of one due time: %+v and %+v", s.Name, known, r)
				}
				runs[s.Name][r.DueAt] = r
			}
		}
	}
	clock.set(began)
	end := began.Add(4 * time.Hour)
	for round := 0; clock.read("").Before(end) || round < 5; round++ {
		time.Sleep(10 * time.Second)
		collect()
		switch round % 5 {
		case 0: // within moments of a due time
			now := clock.read(c.Leader().Name())
			clock.set(clock.read("").Add(now.Truncate(step).Add(step).Sub(now)))
			for leader, before := c.Leader(), c.Leader().Snapshot().Index(); leader.Snapshot().Index() == before; {
				time.Sleep(time.Millisecond)
			}
			restartLeader(c, 3*time.Second)
		case 1:
			clock.set(clock.read("").Add(-25 * time.Minute))
		case 2:
			c.Disturb(1)
		case 3:
			for _, n := range c.Controls {
				n.Kill()
			}
			time.Sleep(50 * time.Second)
			for _, n := range c.Controls {
				n.Restart()
			}
		case 4:
			clock.set(clock.read("").Add(25 * time.Minute))
		}
	}
	time.Sleep(time.Minute)
	collect()
	for name := range runs {
		must(client.PauseSchedule(c.T.Context(), api.ScheduleRef{Name: name}))
	}
	time.Sleep(time.Minute)
	collect()
	for name, all := range runs {
		for at := began.Add(step); !at.After(end); at = at.Add(step) {
			records := 0
			for _, r := range all {
				if !at.Before(r.DueAt) && !at.After(r.Last()) && (r.Batch == "") != (r.Reason == "") {
					records++
				}
			}
			if due := name != "nightly" || at.Equal(nightly); records > 1 || (records == 1) != due {
				c.T.Errorf("%s has %d records for %s", name, records, at)
			}
		}
		checkBatchesOf(c, name, all)
	}
	if r := runs["nightly"][nightly]; r.Batch == "" {
		c.T.Errorf("the nightly run has not started: %+v", r)
	}
	c.Settle(time.Minute)
	c.CheckInvariants()
}

// checkBatchesOf checks that the batches of a name are those in its schedule's records, and have run on an engine.
func checkBatchesOf(c *simulation.Cluster, name string, runs map[time.Time]state.Run) {
	recorded, overlaps := make(map[task.ID]bool), false
	for _, r := range runs {
		recorded[r.Batch] = true
	}
	delete(recorded, "")
	batches := slices.Collect(c.Leader().Snapshot().BatchesNamed("user", name))
	for i, b := range batches {
		if !recorded[b.ID()] || len(c.StartTimes(string(b.ID()))) == 0 {
			c.T.Errorf("batch %s of %s belongs to no due time, or has not run", b.ID(), name)
		}
		overlaps = overlaps || i > 0 && b.Template.SubmittedAt.Before(batches[i-1].FinishedAt)
	}
	if len(batches) != len(recorded) || len(batches) < 2 || overlaps != (name == "overlapping") {
		c.T.Errorf("%s has %d batches for %d started runs; they overlap: %v", name, len(batches), len(recorded), overlaps)
	}
}

func TestAScheduleRecoversFromAClockThatWasFarOff(t *testing.T) {
	clock := &wallClock{speed: 1}
	simulation.Bubble(t, simulation.Options{Controls: 1, Agents: 1, ScheduleClock: clock.read}, func(c *simulation.Cluster) {
		must(c.Client.As("user").ScheduleTask(c.T.Context(), aSchedule("a", "0 3 * * *", "print", "hi")))
		for _, step := range []struct {
			at   string
			runs int
		}{{"2000-01-01 03:00", 1}, {"2001-01-01 03:00", 2}, {"2000-01-01 03:00", 2}, {"2000-01-02 03:00", 3}, {"1999-01-01 03:00", 3},
			{"2000-01-02 03:00", 3}, {"2000-01-03 03:00", 4}, {"2001-01-01 03:00", 4}, {"2001-01-02 03:00", 5}} {
			clock.set(utc(step.at).Add(-2 * time.Second))
			if step.at == "2001-01-01 03:00" { // a jump, which would otherwise start the run of the day before too
				clock.set(utc(step.at))
			}
			if time.Sleep(10 * time.Second); len(c.Starts()) != step.runs {
				c.T.Fatalf("at %s, %d runs have started, want %d", step.at, len(c.Starts()), step.runs)
			}
		}
	})
}

func TestOverlappingRunsThatHangAreLimited(t *testing.T) {
	clock := &wallClock{speed: 30}
	simulation.Bubble(t, simulation.Options{Controls: 1, Agents: 1, ScheduleClock: clock.read}, func(c *simulation.Cluster) {
		r := aSchedule("a", "* * * * *", "sleep", "1h")
		r.Overlap = true
		must(c.Client.As("user").ScheduleTask(c.T.Context(), r))
		clock.set(time.Now())
		time.Sleep(4 * time.Minute)
		wantLastRun(c, c.Client.As("user"), api.RunSkipped, "100 earlier batches")
	})
}
