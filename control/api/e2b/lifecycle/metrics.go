package lifecycle

import (
	"cmp"
	"context"
	"math"
	"net/http"
	"strconv"
	"time"

	"ecs/control/api/e2b"
	"ecs/control/api/route"
	"ecs/control/relay"
	"ecs/internal/task"
)

// sampleSlack is how many seconds a requested period may be away from now and still get the current sample. It equals E2B's sampling
// interval. It is needed because a client's "until now" is already in the past when the request arrives.
const sampleSlack = 5

// Meter asks the agent of a running task what the task uses; see relay.Relay.
type Meter interface {
	Measure(ctx context.Context, t *task.Task) (*relay.Use, error)
}

// sample is what a sandbox uses at one moment.
type sample struct {
	Time      time.Time `json:"timestamp"`
	Unix      int64     `json:"timestampUnix"`
	CPUs      int64     `json:"cpuCount"`
	CPUUsed   float64   `json:"cpuUsedPct"`
	MemUsed   int64     `json:"memUsed"`
	MemTotal  int64     `json:"memTotal"`
	MemCache  int64     `json:"memCache"` // clients require it, but agents do not measure it
	DiskUsed  int64     `json:"diskUsed"`
	DiskTotal int64     `json:"diskTotal"`
}

// metrics answers with one sample of the present. ECS keeps no earlier ones.
func (h *Resource) metrics(w http.ResponseWriter, r *route.Request) error {
	now := h.Now().UTC()
	start, badStart := unixTime(r, "start", 0)
	end, badEnd := unixTime(r, "end", math.MaxInt64)
	if err := cmp.Or(badStart, badEnd); err != nil {
		return err
	}
	t, err := h.FindCurrent(r, r.PathValue("id"))
	if err != nil {
		return err
	}
	var use *relay.Use
	if t.State == task.Running && start <= now.Unix()+sampleSlack && end >= now.Unix()-sampleSlack {
		measured, err, _ := h.measuring.Do(string(t.ID), func() (any, error) { return h.Meter.Measure(context.WithoutCancel(r.Context()), t) })
		if use = measured.(*relay.Use); err != nil {
			return &e2b.Error{Status: http.StatusServiceUnavailable, Message: "the sandbox cannot be measured: " + err.Error()}
		}
	}
	if use == nil {
		return route.WriteJSON(w, http.StatusOK, []sample{})
	}
	cpus := max(h.describe(r, t).CPUs, 1)
	return route.WriteJSON(w, http.StatusOK, []sample{{Time: now, Unix: now.Unix(), CPUs: cpus, CPUUsed: min(100, float64(use.MilliCPU)/float64(10*cpus)),
		MemUsed: use.Memory, MemTotal: t.Spec.Resources.Memory, DiskUsed: use.Disk, DiskTotal: use.DiskTotal}})
}

func unixTime(r *route.Request, parameter string, ifMissing int64) (int64, error) {
	if !r.Query.Has(parameter) {
		return ifMissing, nil
	}
	seconds, err := strconv.ParseInt(r.Query.Get(parameter), 10, 64)
	if err != nil {
		return 0, e2b.Invalid("the parameter %s must be a time in seconds since 1970", parameter)
	}
	return seconds, nil
}
