package codec

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"ecs/control/codec/strictjson"
	"ecs/control/state"
	"ecs/control/webhook/target"
	"ecs/internal/crontab"
	"ecs/internal/task"
	"ecs/proto/api"
)

// ParseScheduleHead parses the first line of the body of PUT /v2/schedules/{name}.
func ParseScheduleHead(line []byte, name string) (*BatchHead, error) {
	return parseHead(line, func(o *strictjson.Fields, h *BatchHead) {
		if h.Name != "" && h.Name != name {
			o.Faults.Add(o.At("name"), "", "differs from the name in the path; leave it out")
		}
		zoneName := o.Text("time_zone")
		zone, err := crontab.Zone(zoneName)
		if err != nil {
			o.Faults.Add(o.At("time_zone"), "", "%v", err)
		}
		expression := strings.Join(strings.Fields(o.Text("cron")), " ")
		if err := crontab.CheckNew(expression); err != nil {
			o.Faults.Add(o.At("cron"), "", "%v", err)
		}
		command := slices.Concat(h.Spec.Entrypoint, h.Spec.Command, h.Pattern.Args)
		if err := crontab.CheckPercents(command, slices.Concat(h.Spec.Env, h.Pattern.Env)); err != nil {
			o.Faults.Add(o.At("task"), "", "%v", err)
		}
		if zoneName != "" { // otherwise the programs keep the zone of their image
			h.TimeZone = zone.String()
		}
		// Only the runs get the name, because the input would otherwise count as the newest of them.
		h.Name, h.AllowEmpty = "", true
		h.Timing = &state.Timing{Name: name, Cron: expression, TimeZone: zone.String(), Overlap: o.Bool("overlap")}
		h.Timing.Replace = o.Bool("replace")
		// Nobody waits for a scheduled run, so its results have to outlast a weekend.
		h.Spec.Retention = cmp.Or(h.Spec.Retention, task.MaxRetention)
	})
}

// ParseAdoption returns the webhook of an api.ScheduleAdoption, or nil. The body may be empty.
func ParseAdoption(body []byte) (webhook *target.Target, err error) {
	err = parseOptional(body, func(o *strictjson.Fields) { webhook = parseWebhook(o) })
	return webhook, err
}

// RenderSchedule returns the part of a schedule that its input has.
func RenderSchedule(input *state.Batch) api.Schedule {
	t, when := input.Template, input.Timing
	v := api.Schedule{Name: when.Name, Owner: t.Owner, SubmittedBy: t.SubmittedBy,
		Timing: api.Timing{Cron: when.Cron, TimeZone: when.TimeZone, Overlap: when.Overlap},
		Next:   []time.Time{}, Runs: []api.ScheduleRun{}, Items: input.Items, Webhook: len(t.Webhook) > 0,
		UpdatedAt: input.StoredAt, Spec: renderSpec(&t.Spec)}
	v.Parallel, v.Rate = input.Parallel, input.Rate
	v.Halt = renderHalt(input.Halt)
	v.SetsTZ = input.TimeZone != ""
	v.ItemFiles = input.HoldsItemFiles()
	return v
}

// RenderRun returns a run of a schedule as the API shows it. b is the run's batch, and is needed only while that is unfinished.
func RenderRun(r state.Run, b *state.Batch) api.ScheduleRun {
	v := api.ScheduleRun{DueAt: r.DueAt, Until: r.Until, Manual: r.Manual, State: api.RunFailed, Reason: r.Reason, Batch: string(r.Batch)}
	v.Fixed = r.Fixed
	switch {
	case r.Ends != nil:
		if v.Counts = renderEnds(r.Ends); v.Counts.Succeeded == v.Counts.Items {
			v.State = api.RunSucceeded
		}
	case b != nil:
		v.State, v.Counts = api.RunRunning, new(RenderCounts(b))
	case !r.Refused:
		v.State = api.RunSkipped
	}
	return v
}

func renderEnds(e *state.ItemEnds) *api.BatchCounts {
	return &api.BatchCounts{Items: e.Succeeded + e.Failed + e.Cancelled, Succeeded: e.Succeeded, Failed: e.Failed, Cancelled: e.Cancelled}
}
