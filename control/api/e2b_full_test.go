package api

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ecs/control/place"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/proto/api"
)

// fullWorld has one node, all of whose memory a task of the key ann has. Its submitted tasks stay in the queue.
func fullWorld(t *testing.T, idle bool, change func(*Config)) *e2bWorld {
	w := newE2BWorldWith(t, func(c *Config) {
		c.Tasks = c.Reader.(*world)
		change(c)
	}, access.Key{ID: "ann", Ceilings: access.Ceilings{Running: 1}}, access.Key{ID: "ben"})
	spec := task.Spec{Image: "a", Idle: idle, Resources: task.Resources{Memory: 64 << 30}}
	w.apply(state.Submit{Task: &task.Task{ID: "large", Owner: "ann", Spec: spec.WithDefaults(task.V2, false)}})
	w.start("large")
	return w
}

func roomWith(canGrow func() bool) *Room {
	return &Room{FitsWithout: place.FitsWithout, AllowedWithout: place.AllowedWithout, CanGrow: canGrow}
}

func TestTheOutlookOfAWaitingSandbox(t *testing.T) {
	for _, c := range []struct {
		owner                  string
		idle, stopped, canGrow bool
		want                   outlook
	}{
		{owner: "ben", idle: true, want: noHope},
		{owner: "ben", want: programMayEnd},
		{owner: "ben", idle: true, stopped: true, want: roomIsComing},
		{owner: "ben", idle: true, canGrow: true, want: machineMayCome},
		{owner: "ann", idle: true, canGrow: true, want: noHope},
		{owner: "ann", canGrow: true, want: programMayEnd},
		{owner: "ann", idle: true, stopped: true, want: roomIsComing},
	} {
		w := fullWorld(t, c.idle, func(*Config) {})
		if c.stopped {
			w.apply(state.Stop{Task: "large", Outcome: task.Cancelled})
		}
		waiting := &task.Task{Owner: c.owner, Spec: task.Spec{Idle: true}.WithDefaults(task.V2, false)}
		if got := roomWith(func() bool { return c.canGrow }).outlook(w.Snapshot(), waiting); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

func TestASandboxWaitsForANewMachineAndIsThenRefused(t *testing.T) {
	var ahead atomic.Int64 // a minute passes whenever the scaler is asked
	w := fullWorld(t, true, func(c *Config) {
		c.Now = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
		c.Room = roomWith(func() bool { return ahead.Add(int64(time.Minute)) > 0 })
	})
	r, _ := http.NewRequest("POST", w.url+"/v2/sandboxes", strings.NewReader("{}"))
	r.Header.Set(e2bKey("ben")[0], e2bKey("ben")[1])
	r.Header.Set(api.HeaderIdempotencyKey, "once")
	a, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Body.Close()
	if left := w.Snapshot().ByKey("ben", "once"); a.StatusCode != 503 || a.Header.Get("Retry-After") != "10" || left != nil {
		t.Errorf("got %d with %v, and the task %v", a.StatusCode, a.Header, left)
	}
	w.want(429, "ceiling", "POST", "/v2/sandboxes", "{}", e2bKey("ann")...)
}
