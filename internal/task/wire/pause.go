package wire

import (
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

func fromPause(p *task.Pause) *ecsv1.Pause {
	if p == nil {
		return nil
	}
	return &ecsv1.Pause{Since: FromTime(p.Since), Cause: string(p.Cause), Reason: p.Reason}
}

func toPause(m *ecsv1.Pause) *task.Pause {
	if m == nil {
		return nil
	}
	return &task.Pause{Since: ToTime(m.GetSince()), Cause: task.PauseCause(m.GetCause()), Reason: m.GetReason()}
}

func fromSaved(s *task.Saved) *ecsv1.Saved {
	if s == nil {
		return nil
	}
	return &ecsv1.Saved{Digest: s.Digest, Platform: s.Platform, At: FromTime(s.At), Cause: string(s.Cause), Attempt: int32(s.Attempt), Freeze: s.Freeze,
		Running: s.Running, Busy: s.Busy, EarlierPause: string(s.EarlierPause)}
}

func toSaved(m *ecsv1.Saved) *task.Saved {
	if m == nil {
		return nil
	}
	return &task.Saved{Digest: m.GetDigest(), Platform: m.GetPlatform(), At: ToTime(m.GetAt()), Cause: task.PauseCause(m.GetCause()),
		Attempt: int(m.GetAttempt()), Freeze: m.GetFreeze(), Running: m.GetRunning(), Busy: m.GetBusy(),
		EarlierPause: task.PauseCause(m.GetEarlierPause())}
}

func fromRollback(r *task.Rollback) *ecsv1.Rollback {
	if r == nil {
		return nil
	}
	return &ecsv1.Rollback{At: FromTime(r.At), To: FromTime(r.To), Attempt: int32(r.Attempt), Told: r.Told,
		Reason: r.Reason, FilesKept: r.FilesKept}
}

func toRollback(m *ecsv1.Rollback) *task.Rollback {
	if m == nil {
		return nil
	}
	return &task.Rollback{At: ToTime(m.GetAt()), To: ToTime(m.GetTo()), Attempt: int(m.GetAttempt()), Told: m.GetTold(),
		Reason: m.GetReason(), FilesKept: m.GetFilesKept()}
}
