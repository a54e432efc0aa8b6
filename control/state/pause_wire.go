package state

import (
	"time"

	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

// pauseToWire sets the kind of m if c is a command that saves, pauses or resumes a sandbox.
func pauseToWire(c Command, m *ecsv1.Command) {
	switch c := c.(type) {
	case NoteSaved:
		m.Kind = &ecsv1.Command_NoteSaved{NoteSaved: &ecsv1.NoteSaved{Token: wire.FromAttemptID(c.AttemptID), Digest: c.Digest, Cause: string(c.Cause), Freeze: c.Freeze,
			At: wire.FromTime(c.At), Running: c.Running, Busy: c.Busy}}
	case NoteSaveError:
		m.Kind = &ecsv1.Command_NoteSaveError{NoteSaveError: &ecsv1.NotePauseError{Token: wire.FromAttemptID(c.AttemptID), Reason: c.Reason}}
	case NoteRollbackTold:
		m.Kind = &ecsv1.Command_NoteRollbackTold{NoteRollbackTold: &ecsv1.NoteRollbackTold{Task: string(c.Task), Attempt: int32(c.Attempt)}}
	case NotePauseError:
		m.Kind = &ecsv1.Command_NotePauseError{NotePauseError: &ecsv1.NotePauseError{Token: wire.FromAttemptID(c.AttemptID), Reason: c.Reason}}
	case PostponePause:
		m.Kind = &ecsv1.Command_PostponePause{PostponePause: &ecsv1.PostponePause{Token: wire.FromAttemptID(c.AttemptID), In: int64(c.In)}}
	case StopUnused:
		m.Kind = &ecsv1.Command_StopUnused{StopUnused: &ecsv1.StopUnused{Token: wire.FromAttemptID(c.AttemptID)}}
	case PauseWaiting:
		m.Kind = &ecsv1.Command_PauseWaiting{PauseWaiting: &ecsv1.PauseWaiting{Task: string(c.Task), After: int32(c.After)}}
	case ResumeSandbox:
		m.Kind = &ecsv1.Command_ResumeSandbox{ResumeSandbox: &ecsv1.ResumeSandbox{Task: string(c.Task), After: int32(c.After), ResumeFor: int64(c.For),
			Repository: c.Repository, Quota: int64(c.Quota), Ticket: c.Ticket}}
	case WithdrawResume:
		withdraw := &ecsv1.WithdrawResume{Task: string(c.Task), Ticket: c.Ticket}
		m.Kind = &ecsv1.Command_WithdrawResume{WithdrawResume: withdraw}
	case KeepLastSave:
		keep := &ecsv1.KeepLastSave{Token: wire.FromAttemptID(c.AttemptID), PauseLater: c.PauseLater}
		m.Kind = &ecsv1.Command_KeepLastSave{KeepLastSave: keep}
	case NotePauseAsked:
		asked := &ecsv1.NotePauseAsked{Token: wire.FromAttemptID(c.AttemptID)}
		m.Kind = &ecsv1.Command_NotePauseAsked{NotePauseAsked: asked}
	case CleanUp:
		clean := &ecsv1.CleanUp{Task: string(c.Task), Reason: c.Reason, Grace: int64(c.Grace), KeepResumed: c.KeepResumed}
		m.Kind = &ecsv1.Command_CleanUp{CleanUp: clean}
	}
}

// pauseFromWire is the inverse of pauseToWire. It returns nil for other commands.
func pauseFromWire(m *ecsv1.Command) Command {
	switch k := m.GetKind().(type) {
	case *ecsv1.Command_NoteSaved:
		s := k.NoteSaved
		return NoteSaved{AttemptID: wire.ToAttemptID(s.GetToken()), Digest: s.GetDigest(), Cause: task.PauseCause(s.GetCause()), Freeze: s.GetFreeze(),
			At: wire.ToTime(s.GetAt()), Running: s.GetRunning(), Busy: s.GetBusy()}
	case *ecsv1.Command_NoteSaveError:
		return NoteSaveError{AttemptID: wire.ToAttemptID(k.NoteSaveError.GetToken()), Reason: k.NoteSaveError.GetReason()}
	case *ecsv1.Command_NoteRollbackTold:
		return NoteRollbackTold{Task: task.ID(k.NoteRollbackTold.GetTask()), Attempt: int(k.NoteRollbackTold.GetAttempt())}
	case *ecsv1.Command_NotePauseError:
		return NotePauseError{AttemptID: wire.ToAttemptID(k.NotePauseError.GetToken()), Reason: k.NotePauseError.GetReason()}
	case *ecsv1.Command_PostponePause:
		return PostponePause{AttemptID: wire.ToAttemptID(k.PostponePause.GetToken()), In: time.Duration(k.PostponePause.GetIn())}
	case *ecsv1.Command_StopUnused:
		return StopUnused{AttemptID: wire.ToAttemptID(k.StopUnused.GetToken())}
	case *ecsv1.Command_PauseWaiting:
		return PauseWaiting{Task: task.ID(k.PauseWaiting.GetTask()), After: int(k.PauseWaiting.GetAfter())}
	case *ecsv1.Command_ResumeSandbox:
		r := k.ResumeSandbox
		return ResumeSandbox{Task: task.ID(r.GetTask()), After: int(r.GetAfter()), For: time.Duration(r.GetResumeFor()),
			Repository: r.GetRepository(), Quota: int(r.GetQuota()), Ticket: r.GetTicket()}
	case *ecsv1.Command_WithdrawResume:
		return WithdrawResume{Task: task.ID(k.WithdrawResume.GetTask()), Ticket: k.WithdrawResume.GetTicket()}
	case *ecsv1.Command_KeepLastSave:
		keep := k.KeepLastSave
		return KeepLastSave{AttemptID: wire.ToAttemptID(keep.GetToken()), PauseLater: keep.GetPauseLater()}
	case *ecsv1.Command_NotePauseAsked:
		return NotePauseAsked{AttemptID: wire.ToAttemptID(k.NotePauseAsked.GetToken())}
	case *ecsv1.Command_CleanUp:
		clean := k.CleanUp
		return CleanUp{Task: task.ID(clean.GetTask()), Reason: clean.GetReason(),
			Grace: time.Duration(clean.GetGrace()), KeepResumed: clean.GetKeepResumed()}
	}
	return nil
}
