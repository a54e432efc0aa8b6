package statuspage

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ecs/proto/api"
	pagefake "ecs/test/fake/statuspage"
)

// start sets the status page up and runs both control nodes for it.
func (w *world) start(t *testing.T) (s *Settings, stop func()) {
	t.Helper()
	s = w.settings(t)
	if err := Setup(t.Context(), s, w, w.say); err != nil {
		t.Fatal(err)
	}
	w.heard()
	w.measureFrom(s, time.Now())
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	for _, name := range []string{"c1", "c2"} {
		local, err := api.New([]string{"http://" + name}, "root", "none", api.WithTransport(w))
		if err != nil {
			t.Fatal(err)
		}
		r, err := NewRunner(s, local, w, w.say)
		if err != nil {
			t.Fatal(err)
		}
		running.Go(func() { _ = r.Run(ctx) })
	}
	return s, func() { cancel(); running.Wait() }
}

// pass lets time pass, and waits for the end of a round that begins at the same moment. Otherwise the test's next
// step would meet that round halfway.
func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// complete checks that a metric has exactly one point for each interval between two times.
func (w *world) complete(t *testing.T, metric string, every time.Duration, from, to time.Time) {
	t.Helper()
	points := w.cachet.Points()[metric]
	next := from.Truncate(every).Add(every)
	for _, p := range points {
		if !p.At.Equal(next) || p.Counter != 1 || p.Value <= 0 {
			t.Fatalf("%s: got the point %+v, want one of %s", metric, p, next)
		}
		next = next.Add(every)
	}
	if next.Before(to) {
		t.Errorf("%s: the points end before %s, want %s", metric, next, to)
	}
}

// Hours with an outage of each service, lost answers and a new leader leave no gap, and no
// point twice.
func TestEachPointIsCopiedOnce(t *testing.T) {
	eachRelease(t, func(t *testing.T, w *world) {
		began := time.Now()
		s, stop := w.start(t)
		defer stop()
		pass(time.Hour)
		w.SetFault(func(r *http.Request) pagefake.Fault {
			if r.URL.Host == "status.test" {
				return pagefake.Fault{Status: http.StatusBadGateway}
			}
			return pagefake.Fault{}
		})
		pass(time.Hour)
		if said := w.heard(); !strings.Contains(said, "Cachet: GET https://status.test/api/") || strings.Count(said, "\n") > 3 {
			t.Errorf("got %q, want the fault once", said)
		}
		w.SetFault(func(r *http.Request) pagefake.Fault {
			if r.URL.Host == "api.pingdom.com" {
				return pagefake.Fault{Delay: 40 * time.Second}
			}
			return pagefake.Fault{}
		})
		pass(time.Hour)
		requests := 0
		w.SetFault(func(r *http.Request) pagefake.Fault { // each tenth answer is lost
			requests++
			return pagefake.Fault{Lost: requests%10 == 0 && r.URL.Host == "status.test"}
		})
		pass(time.Hour)
		w.SetFault(nil)
		pass(30*time.Minute + 30*time.Second)
		w.leader.Store("c2")
		pass(time.Hour)
		w.heard()
		pass(time.Hour)
		if said := w.heard(); said != "" {
			t.Errorf("got %q without a fault", said)
		}
		end := time.Now().Add(-20 * time.Minute)
		w.complete(t, s.Name+" API response time", time.Minute, began, end)
		w.complete(t, s.Name+" cluster response time", 5*time.Minute, began, end)
		w.complete(t, s.Name+" task time", 5*time.Minute, began, end)
		// The change of the leader may cost the points of its last two minutes.
		seen := map[time.Time]int{}
		for _, p := range w.cachet.Points()[s.insideMetric()] {
			seen[p.At] += p.Counter
		}
		if want := int(time.Since(began) / time.Minute); len(seen) < want-2 {
			t.Errorf("the cluster's own times have %d points, want %d", len(seen), want)
		}
		for at, n := range seen {
			if n != 1 {
				t.Errorf("the point of %s was added %d times", at, n)
			}
		}
	})
}

func TestComponentsFollowTheirChecksOnce(t *testing.T) {
	eachRelease(t, func(t *testing.T, w *world) {
		maintenance := map[int]int{2: 3, 3: 6}[w.cachet.Version]
		s, stop := w.start(t)
		defer stop()
		const operational, major = 1, 4
		for i, step := range []struct {
			do   func()
			want int
		}{
			{func() {}, operational},
			{func() { w.pingdom.SetStatus(s.taskCheck(), "unconfirmed_down") }, operational},
			{func() { w.pingdom.SetStatus(s.taskCheck(), "down") }, major},
			{func() { w.cachet.SetStatus("ECS tasks", 2) }, 2}, // an operator knows better
			{func() { w.pingdom.SetStatus(s.taskCheck(), "up") }, 2},
			{func() { w.cachet.SetStatus("ECS tasks", operational) }, operational},
			{func() { w.pingdom.SetStatus(s.taskCheck(), "down") }, major},
			{func() { w.leader.Store("nobody"); w.pingdom.SetStatus(s.taskCheck(), "up") }, major},
			{func() { w.leader.Store("c2") }, operational}, // the change while nobody led
			{func() { w.cachet.SetStatus("ECS tasks", maintenance) }, maintenance},
		} {
			step.do()
			pass(3 * time.Minute)
			if got := w.cachet.Components(); got["ECS tasks"] != step.want || got["ECS API"] != operational {
				t.Errorf("step %d: got %v, want %d", i, got, step.want)
			}
		}
	})
}

func TestADisabledComponentStaysHidden(t *testing.T) {
	eachRelease(t, func(t *testing.T, w *world) {
		s, stop := w.start(t)
		defer stop()
		w.cachet.Disable("ECS tasks")
		w.pingdom.SetStatus(s.taskCheck(), "down")
		pass(3 * time.Minute)
		if status, shown := w.cachet.Components()["ECS tasks"], w.cachet.Enabled("ECS tasks"); status != 4 || shown {
			t.Errorf("got the status %d and enabled %t, want 4 and false", status, shown)
		}
	})
}

// A lasting fault of the status page does not use up the requests that Pingdom allows, and is
// not reported as ended between two copies.
func TestALastingFaultDoesNotMakePingdomBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(2)
		s, stop := w.start(t)
		defer stop()
		began := time.Now()
		pass(15 * time.Minute)
		var asked atomic.Int64
		w.SetFault(func(r *http.Request) pagefake.Fault {
			if strings.Contains(r.URL.Path, "/results/") {
				asked.Add(1)
			}
			if r.URL.Host == "status.test" && r.Method == http.MethodPost {
				return pagefake.Fault{Status: http.StatusUnauthorized}
			}
			return pagefake.Fault{}
		})
		pass(time.Hour)
		if n := asked.Load(); n > 3*6 {
			t.Errorf("Pingdom was asked for results %d times in an hour, want 6 times for each of 3 checks", n)
		}
		if said := w.heard(); !strings.Contains(said, "cachet.token") || strings.Contains(said, "works again") {
			t.Errorf("got %q", said)
		}
		w.SetFault(nil)
		pass(copyEvery)
		w.complete(t, s.Name+" API response time", time.Minute, began, time.Now().Add(-copyEvery))
	})
}

// A service that asks for a pause gets it.
func TestAPauseIsRespected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(3)
		_, stop := w.start(t)
		defer stop()
		pass(5 * time.Minute)
		var asked atomic.Int64
		w.SetFault(func(r *http.Request) pagefake.Fault {
			if r.URL.Host != "api.pingdom.com" {
				return pagefake.Fault{}
			}
			asked.Add(1)
			return pagefake.Fault{Status: http.StatusTooManyRequests, Header: http.Header{"Retry-After": {"1800"}}}
		})
		pass(time.Hour)
		if n := asked.Load(); n > 3 {
			t.Errorf("Pingdom was asked %d times in an hour, after it wanted 30 min without a request", n)
		}
	})
}
