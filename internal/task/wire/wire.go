// Package wire converts the types of package task to the messages of proto/ecs/v1 and
// back.
//
// It is pure, like package task. A From function returns the message for a value, a To
// function the value for a message. All fields are converted, except those that their
// comment calls derived. All functions accept nil. Results share slices and maps with
// their argument, so neither may be modified afterwards.
package wire

import (
	"crypto/sha256"
	"errors"
	"time"

	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

// FromTask returns the message of a task.
func FromTask(t *task.Task) *ecsv1.Task {
	if t == nil {
		return nil
	}
	return &ecsv1.Task{
		Id:            string(t.ID),
		Cid:           t.CID,
		Owner:         t.Owner,
		Key:           t.Key,
		BodyMac:       t.BodyMAC,
		Webhook:       t.Webhook,
		Api:           string(t.API),
		Spec:          FromSpec(t.Spec),
		Seq:           t.Seq,
		State:         int32(t.State),
		StopAs:        string(t.StopAs),
		StopReason:    t.StopReason,
		StopGrace:     int64(t.StopGrace),
		Attempts:      each(t.Attempts, FromAttempt),
		Result:        FromResult(t.Result),
		SubmittedAt:   FromTime(t.SubmittedAt),
		FinishedAt:    FromTime(t.FinishedAt),
		MovedDeadline: FromTime(t.MovedDeadline),
		DeadlineSpan:  int64(t.DeadlineSpan),
		StoredFiles:   FromStoredFiles(t.StoredFiles),
		Bill:          FromTimings(t.Timings),
		BackingOff:    t.BackingOff,
		HeldSince:     FromTime(t.Hold.Since),
		ReleasedAt:    FromTime(t.Hold.ReleasedAt),
		HeldFor:       int64(t.Hold.Lasted),
		Trace:         t.Trace,
		SubmittedBy:   t.SubmittedBy,
		Repository:    t.Repository,
		Batch:         string(t.Batch),
		Saved:         fromSaved(t.Saved),
		Paused:        fromPause(t.Paused),
		ResumeFor:     int64(t.ResumeFor),
		ResumeTickets: t.ResumeTickets,
		PauseWanted:   t.PauseWanted,
		PauseAskedFor: int32(t.PauseAskedFor),
		Moves:         int32(t.Moves),
		PauseError:    t.PauseError,
		SaveError:     t.SaveError,
		Rollback:      fromRollback(t.Rollback),
		ForkOf:        string(t.ForkOf),
		Recovery:      string(t.Recovery),

		LinksRevokedAt: FromTime(t.LinksRevokedAt),
		ReadAt:         FromTime(t.ReadAt),
	}
}

func toHold(m *ecsv1.Task) task.Hold {
	return task.Hold{Since: ToTime(m.GetHeldSince()), ReleasedAt: ToTime(m.GetReleasedAt()),
		Lasted: time.Duration(m.GetHeldFor())}
}

// ToTask returns the task of a message.
func ToTask(m *ecsv1.Task) *task.Task {
	if m == nil {
		return nil
	}
	return &task.Task{
		ID:            task.ID(m.GetId()),
		CID:           m.GetCid(),
		Owner:         m.GetOwner(),
		Key:           m.GetKey(),
		BodyMAC:       m.GetBodyMac(),
		Webhook:       m.GetWebhook(),
		API:           task.API(m.GetApi()),
		Spec:          ToSpec(m.GetSpec()),
		Seq:           m.GetSeq(),
		State:         task.State(m.GetState()),
		StopAs:        task.Outcome(m.GetStopAs()),
		StopReason:    m.GetStopReason(),
		StopGrace:     time.Duration(m.GetStopGrace()),
		Attempts:      each(m.GetAttempts(), ToAttempt),
		Result:        ToResult(m.GetResult()),
		SubmittedAt:   ToTime(m.GetSubmittedAt()),
		FinishedAt:    ToTime(m.GetFinishedAt()),
		MovedDeadline: ToTime(m.GetMovedDeadline()),
		DeadlineSpan:  time.Duration(m.GetDeadlineSpan()),
		StoredFiles:   ToStoredFiles(m.GetStoredFiles()),
		Timings:       ToTimings(m.GetBill()),
		BackingOff:    m.GetBackingOff(),
		Hold:          toHold(m),
		Trace:         m.GetTrace(),
		SubmittedBy:   m.GetSubmittedBy(),
		Repository:    m.GetRepository(),
		Batch:         task.ID(m.GetBatch()),
		Saved:         toSaved(m.GetSaved()),
		Paused:        toPause(m.GetPaused()),
		ResumeFor:     time.Duration(m.GetResumeFor()),
		ResumeTickets: m.GetResumeTickets(),
		PauseWanted:   m.GetPauseWanted(),
		PauseAskedFor: int(m.GetPauseAskedFor()),
		Moves:         int(m.GetMoves()),
		PauseError:    m.GetPauseError(),
		SaveError:     m.GetSaveError(),
		Rollback:      toRollback(m.GetRollback()),
		ForkOf:        task.ID(m.GetForkOf()),
		Recovery:      task.Recovery(m.GetRecovery()),

		LinksRevokedAt: ToTime(m.GetLinksRevokedAt()),
		ReadAt:         ToTime(m.GetReadAt()),
	}
}

// FromAttemptID returns the message of an attempt ID.
func FromAttemptID(t task.AttemptID) *ecsv1.Token {
	return &ecsv1.Token{Task: string(t.Task), Attempt: int32(t.Attempt), Epoch: t.Epoch}
}

// ToAttemptID returns the attempt ID of a message.
func ToAttemptID(m *ecsv1.Token) task.AttemptID {
	return task.AttemptID{Task: task.ID(m.GetTask()), Attempt: int(m.GetAttempt()), Epoch: m.GetEpoch()}
}

// TakeProof proves that an agent has received the request to fetch an output. It is the SHA-256 of the
// sizes and hashes in the request, which no other agent knows.
func TakeProof(m *ecsv1.Take) []byte {
	sum := sha256.New()
	for _, h := range []*ecsv1.Held{m.GetStdout(), m.GetStderr(), m.GetOutputs()} {
		sum.Write(h.GetSha256())
	}
	return sum.Sum(nil)
}

// FromAttemptIDs returns the messages of several attempt IDs.
func FromAttemptIDs(attemptIDs []task.AttemptID) []*ecsv1.Token {
	return each(attemptIDs, FromAttemptID)
}

// ToAttemptIDs returns the attempt IDs of several messages.
func ToAttemptIDs(messages []*ecsv1.Token) []task.AttemptID { return each(messages, ToAttemptID) }

// FromError returns the message of a refusal, or nil. Faults are merged into the text;
// they are found before a request is forwarded.
func FromError(e *task.Error) *ecsv1.Refusal {
	if e == nil {
		return nil
	}
	return &ecsv1.Refusal{Code: string(e.Code), Message: e.Error(), Task: string(e.Task)}
}

// ToError returns the refusal of a message, or nil. Use ToErr if an error interface is
// needed: a nil *task.Error in an interface is not nil.
func ToError(m *ecsv1.Refusal) *task.Error {
	if m == nil {
		return nil
	}
	return &task.Error{Code: task.Code(m.GetCode()), Message: m.GetMessage(), Task: task.ID(m.GetTask())}
}

// RefusalOf returns the message of the *task.Error in err's chain, or nil.
func RefusalOf(err error) *ecsv1.Refusal {
	if refusal, ok := errors.AsType[*task.Error](err); ok {
		return FromError(refusal)
	}
	return nil
}

// ToErr is like ToError, but returns a nil error if there is no refusal.
func ToErr(m *ecsv1.Refusal) error {
	if m == nil {
		return nil
	}
	return ToError(m)
}

// FromTime returns nanoseconds since the Unix epoch, 0 for the zero time. Times outside
// the years 1678 to 2262 are not supported.
func FromTime(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixNano()
}

// ToTime is the inverse of FromTime, in UTC.
func ToTime(nanos int64) time.Time {
	if nanos == 0 {
		return time.Time{}
	}
	return time.Unix(0, nanos).UTC()
}

// each converts a list. An empty one becomes nil, as it does on the wire.
func each[A, B any](in []A, convert func(A) B) []B {
	if len(in) == 0 {
		return nil
	}
	out := make([]B, len(in))
	for i, v := range in {
		out[i] = convert(v)
	}
	return out
}

// nilIfEmpty returns nil for an empty map, because that is what it becomes when it is written and
// read again. Protobuf decodes a field with the wrong wire type as an empty map (impl/codec_map.go).
func nilIfEmpty(m map[string]string) map[string]string {
	if len(m) == 0 {
		return nil
	}
	return m
}

// FromStoredFiles returns the message of a tar in the object store, or nil.
func FromStoredFiles(f *task.StoredFiles) *ecsv1.StoredFiles {
	if f == nil {
		return nil
	}
	return &ecsv1.StoredFiles{Name: f.Name, Bytes: f.Bytes}
}

// ToStoredFiles is the inverse of FromStoredFiles.
func ToStoredFiles(m *ecsv1.StoredFiles) *task.StoredFiles {
	if m == nil {
		return nil
	}
	return &task.StoredFiles{Name: m.GetName(), Bytes: m.GetBytes()}
}
