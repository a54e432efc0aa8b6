package state

import (
	"errors"

	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

// scheduleToWire sets the kind of m if c is a command for schedules.
func scheduleToWire(c Command, m *ecsv1.Command) {
	switch c := c.(type) {
	case ChangeSchedule:
		m.Kind = &ecsv1.Command_ChangeSchedule{ChangeSchedule: &ecsv1.ChangeSchedule{Owner: c.Owner, Name: c.Name,
			Remove: c.Remove, Paused: c.Paused, MissedAt: wire.FromTime(c.MissedAt)}}
	case AdoptSchedule:
		m.Kind = &ecsv1.Command_AdoptSchedule{AdoptSchedule: &ecsv1.AdoptSchedule{Owner: c.Owner, Name: c.Name,
			Input: string(c.Input), Key: c.Key, Webhook: c.Webhook}}
	case SettleRun:
		m.Kind = &ecsv1.Command_SettleRun{SettleRun: &ecsv1.SettleRun{Owner: c.Owner, Name: c.Name, Revision: c.Revision, Run: fromRun(c.Run),
			OvertakenBy: wire.FromTime(c.OvertakenBy), Template: wire.FromTask(c.Template), Quota: int64(c.Quota),
			CatchUp: c.CatchUp, RewindTo: wire.FromTime(c.RewindTo)}}
	}
}

// scheduleFromWire is the inverse of scheduleToWire. It returns nil for other commands.
func scheduleFromWire(m *ecsv1.Command) Command {
	if c := m.GetChangeSchedule(); c != nil {
		return ChangeSchedule{Owner: c.GetOwner(), Name: c.GetName(), Remove: c.GetRemove(), Paused: c.GetPaused(),
			MissedAt: wire.ToTime(c.GetMissedAt())}
	}
	if c := m.GetAdoptSchedule(); c != nil {
		return AdoptSchedule{Owner: c.GetOwner(), Name: c.GetName(), Input: task.ID(c.GetInput()), Key: c.GetKey(),
			Webhook: c.GetWebhook()}
	}
	if c := m.GetSettleRun(); c != nil {
		return SettleRun{Owner: c.GetOwner(), Name: c.GetName(), Revision: c.GetRevision(), Run: toRun(c.GetRun()),
			OvertakenBy: wire.ToTime(c.GetOvertakenBy()), Template: wire.ToTask(c.GetTemplate()), Quota: int(c.GetQuota()),
			CatchUp: c.GetCatchUp(), RewindTo: wire.ToTime(c.GetRewindTo())}
	}
	return nil
}

func fromTiming(t *Timing) *ecsv1.ScheduleTiming {
	if t == nil {
		return nil
	}
	return &ecsv1.ScheduleTiming{Name: t.Name, Cron: t.Cron, TimeZone: t.TimeZone, Overlap: t.Overlap,
		Replace: t.Replace, LateFirst: wire.FromTime(t.LateFirst), LateLast: wire.FromTime(t.LateLast)}
}

func toTiming(m *ecsv1.ScheduleTiming) *Timing {
	if m == nil {
		return nil
	}
	return &Timing{Name: m.GetName(), Cron: m.GetCron(), TimeZone: m.GetTimeZone(), Overlap: m.GetOverlap(),
		Replace: m.GetReplace(), LateFirst: wire.ToTime(m.GetLateFirst()), LateLast: wire.ToTime(m.GetLateLast())}
}

func fromRun(r Run) *ecsv1.ScheduleRun {
	return &ecsv1.ScheduleRun{DueAt: wire.FromTime(r.DueAt), Until: wire.FromTime(r.Until), Manual: r.Manual, Seq: r.Seq,
		Batch: string(r.Batch), Ends: fromItemEnds(r.Ends), Reason: r.Reason, Refused: r.Refused, Fixed: r.Fixed}
}

func toRun(m *ecsv1.ScheduleRun) Run {
	return Run{DueAt: wire.ToTime(m.GetDueAt()), Until: wire.ToTime(m.GetUntil()), Manual: m.GetManual(), Seq: m.GetSeq(),
		Batch: task.ID(m.GetBatch()), Ends: toItemEnds(m.GetEnds()), Reason: m.GetReason(), Refused: m.GetRefused(),
		Fixed: m.GetFixed()}
}

// write writes the schedules into a snapshot. Their inputs are among the records of batches.
func (x Schedules) write(w *recordWriter) {
	for s := range x.All() {
		m := &ecsv1.Schedule{Input: string(s.Input.ID()), Paused: s.Paused, Revision: s.Revision, StartedSeq: s.StartedSeq,
			Through: wire.FromTime(s.Through), GapAfter: wire.FromTime(s.GapAfter), GapBefore: wire.FromTime(s.GapBefore), Uncertain: s.Uncertain}
		for _, r := range s.Runs {
			m.Runs = append(m.Runs, fromRun(r))
		}
		w.write(&ecsv1.SnapshotRecord{Kind: &ecsv1.SnapshotRecord_Schedule{Schedule: m}})
	}
}

// readSchedule takes a record of a snapshot, while the inputs are still among the batches.
func (c *change) readSchedule(record *ecsv1.SnapshotRecord) error {
	m := record.GetSchedule()
	input := c.batches.get(task.ID(m.GetInput()))
	if input == nil || !isCompleteInput(input) || c.schedules.current().Find(input.Template.Owner, input.Timing.Name) != nil {
		return errors.New("it is repeated, or has no input")
	}
	s := &Schedule{Owner: input.Template.Owner, Name: input.Timing.Name, Input: input, Paused: m.GetPaused(), Revision: m.GetRevision(), StartedSeq: m.GetStartedSeq(),
		DueTimes: DueTimes{Through: wire.ToTime(m.GetThrough()), GapAfter: wire.ToTime(m.GetGapAfter()), GapBefore: wire.ToTime(m.GetGapBefore()), Uncertain: m.GetUncertain()}}
	for _, r := range m.GetRuns() {
		s.Runs = append(s.Runs, toRun(r))
	}
	c.schedules.byName.Insert(s)
	return nil
}
