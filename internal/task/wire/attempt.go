package wire

import (
	"time"

	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

// FromAttempt returns the message of one attempt.
func FromAttempt(a task.Attempt) *ecsv1.Attempt {
	return &ecsv1.Attempt{
		Number:    int32(a.Number),
		Node:      string(a.Node),
		Zone:      a.Zone,
		Epoch:     a.Epoch,
		Outcome:   string(a.Outcome),
		Reason:    a.Reason,
		PlacedAt:  FromTime(a.PlacedAt),
		StartedAt: FromTime(a.StartedAt),
		EndedAt:   FromTime(a.EndedAt),
		ExitCode:  int32(a.ExitCode),
		HasExit:   a.HasExit,
		RetryAt:   FromTime(a.RetryAt),
		PassedOn:  a.PassedOn,

		SourceFailed: a.SourceFailed,
		Output:       fromAttemptOutput(a.Output),
	}
}

// ToAttempt returns the attempt of a message.
func ToAttempt(m *ecsv1.Attempt) task.Attempt {
	return task.Attempt{
		Number:    int(m.GetNumber()),
		Node:      task.NodeID(m.GetNode()),
		Zone:      m.GetZone(),
		Epoch:     m.GetEpoch(),
		Outcome:   task.Outcome(m.GetOutcome()),
		Reason:    m.GetReason(),
		PlacedAt:  ToTime(m.GetPlacedAt()),
		StartedAt: ToTime(m.GetStartedAt()),
		EndedAt:   ToTime(m.GetEndedAt()),
		ExitCode:  int(m.GetExitCode()),
		HasExit:   m.GetHasExit(),
		RetryAt:   ToTime(m.GetRetryAt()),
		PassedOn:  m.GetPassedOn(),

		SourceFailed: m.GetSourceFailed(),
		Output:       toAttemptOutput(m.GetOutput()),
	}
}

func fromAttemptOutput(o *task.AttemptOutput) *ecsv1.AttemptOutput {
	if o == nil {
		return nil
	}
	return &ecsv1.AttemptOutput{Stdout: FromStream(o.Stdout), Stderr: FromStream(o.Stderr), OutputAddr: o.OutputAddr,
		OutputNode: string(o.OutputNode)}
}

func toAttemptOutput(m *ecsv1.AttemptOutput) *task.AttemptOutput {
	if m == nil {
		return nil
	}
	return &task.AttemptOutput{Stdout: ToStream(m.GetStdout()), Stderr: ToStream(m.GetStderr()),
		OutputAddr: m.GetOutputAddr(), OutputNode: task.NodeID(m.GetOutputNode())}
}

// FromResult returns the message of a result.
func FromResult(r *task.Result) *ecsv1.Result {
	if r == nil {
		return nil
	}
	return &ecsv1.Result{
		Outcome:     string(r.Outcome),
		ExitCode:    int32(r.ExitCode),
		HasExit:     r.HasExit,
		Signal:      r.Signal,
		Reason:      r.Reason,
		ImageDigest: r.ImageDigest,
		ImageUser:   r.ImageUser,
		ArgsDropped: r.ArgsDropped,
		Stdout:      FromStream(r.Stdout),
		Stderr:      FromStream(r.Stderr),
		Node:        string(r.Node),
		OutputAddr:  r.OutputAddr,
		OutputNode:  string(r.OutputNode),
		Attempt:     int32(r.Attempt),
		Outputs:     fromOutputs(r.Outputs),
		Usage:       fromUsage(r.Usage),

		StopExitCode: converted(r.StopExitCode, func(code int) int32 { return int32(code) }),
		Exceeded:     r.Exceeded,
		RefusedHosts: FromRefusedHosts(r.RefusedHosts),
		NotStored:    r.NotStored,
		Blame:        string(r.Blame),
	}
}

// ToResult returns the result of a message.
func ToResult(m *ecsv1.Result) *task.Result {
	if m == nil {
		return nil
	}
	return &task.Result{
		Outcome:     task.Outcome(m.GetOutcome()),
		ExitCode:    int(m.GetExitCode()),
		HasExit:     m.GetHasExit(),
		Signal:      m.GetSignal(),
		Reason:      m.GetReason(),
		ImageDigest: m.GetImageDigest(),
		ImageUser:   m.GetImageUser(),
		ArgsDropped: m.GetArgsDropped(),
		Stdout:      ToStream(m.GetStdout()),
		Stderr:      ToStream(m.GetStderr()),
		Node:        task.NodeID(m.GetNode()),
		OutputAddr:  m.GetOutputAddr(),
		OutputNode:  task.NodeID(m.GetOutputNode()),
		Attempt:     int(m.GetAttempt()),
		Outputs:     toOutputs(m.GetOutputs()),
		Usage:       toUsage(m.GetUsage()),

		StopExitCode: converted(m.StopExitCode, func(code int32) int { return int(code) }),
		Exceeded:     m.GetExceeded(),
		RefusedHosts: ToRefusedHosts(m.GetRefusedHosts()),
		NotStored:    m.GetNotStored(),
		Blame:        task.Blame(m.GetBlame()),
	}
}

// converted returns a pointer to the converted value, or nil.
func converted[T, U any](v *T, convert func(T) U) *U {
	if v == nil {
		return nil
	}
	return new(convert(*v))
}

func fromUsage(u task.Usage) *ecsv1.Usage {
	if u == (task.Usage{}) {
		return nil
	}
	return &ecsv1.Usage{Cpu: int64(u.CPU), MemoryPeak: u.MemoryPeak, OomKills: u.OOMKills, PidsRefused: u.PidsRefused}
}

func toUsage(m *ecsv1.Usage) task.Usage {
	return task.Usage{CPU: time.Duration(m.GetCpu()), MemoryPeak: m.GetMemoryPeak(), OOMKills: m.GetOomKills(), PidsRefused: m.GetPidsRefused()}
}

func fromOutputs(o *task.Outputs) *ecsv1.Outputs {
	if o == nil {
		return nil
	}
	return &ecsv1.Outputs{Bytes: o.Bytes, Sha256: fromHash(o.SHA256), Entries: int64(o.Entries), Truncated: o.Truncated,
		Missing: each(o.Missing, func(i int) uint32 { return uint32(i) }), Lost: o.Lost,
		LeftOut:      each(o.LeftOut, func(l task.LeftOut) *ecsv1.LeftOut { return &ecsv1.LeftOut{Path: l.Path, Bytes: l.Bytes} }),
		LeftOutCount: int64(o.LeftOutCount), Stored: o.Stored}
}

func toOutputs(m *ecsv1.Outputs) *task.Outputs {
	if m == nil {
		return nil
	}
	return &task.Outputs{Bytes: m.GetBytes(), SHA256: toHash(m.GetSha256()), Entries: int(m.GetEntries()), Truncated: m.GetTruncated(),
		Missing: each(m.GetMissing(), func(i uint32) int { return int(i) }), Lost: m.GetLost(),
		LeftOut:      each(m.GetLeftOut(), func(l *ecsv1.LeftOut) task.LeftOut { return task.LeftOut{Path: l.GetPath(), Bytes: l.GetBytes()} }),
		LeftOutCount: int(m.GetLeftOutCount()), Stored: m.GetStored()}
}

// fromHash returns the bytes of a hash, or nil if it is zero.
func fromHash(hash [32]byte) []byte {
	if hash == [32]byte{} {
		return nil
	}
	return hash[:]
}

// toHash is the inverse of fromHash. It returns zero if b does not have 32 bytes.
func toHash(b []byte) (hash [32]byte) {
	if len(b) == len(hash) {
		hash = [32]byte(b)
	}
	return hash
}

// FromStream returns the message of an output stream.
func FromStream(s task.Stream) *ecsv1.Stream {
	return &ecsv1.Stream{Head: s.Head, Bytes: s.Bytes, Kept: s.Kept, Sha256: fromHash(s.SHA256), Truncated: s.Truncated, Tail: s.Tail, Stored: s.Stored}
}

// ToStream returns the output stream of a message. A hash that does not have 32 bytes
// becomes zero.
func ToStream(m *ecsv1.Stream) task.Stream {
	return task.Stream{
		Head:      m.GetHead(),
		Bytes:     m.GetBytes(),
		Kept:      m.GetKept(),
		SHA256:    toHash(m.GetSha256()),
		Truncated: m.GetTruncated(),
		Tail:      m.GetTail(),
		Stored:    m.GetStored(),
	}
}

// FromTimings returns the message of a task's timings.
func FromTimings(b task.Timings) *ecsv1.Bill {
	return &ecsv1.Bill{
		Accepted:    int64(b.Accepted),
		Committed:   int64(b.Committed),
		Queued:      int64(b.Queued),
		Placed:      int64(b.Placed),
		Assigned:    int64(b.Assigned),
		Image:       int64(b.Image),
		Create:      int64(b.Create),
		Start:       int64(b.Start),
		Run:         int64(b.Run),
		Output:      int64(b.Output),
		Reported:    int64(b.Reported),
		LeaderTotal: int64(b.LeaderTotal),
		Warm:        b.Warm,
	}
}

// ToTimings returns the timings of a message.
func ToTimings(m *ecsv1.Bill) task.Timings {
	return task.Timings{
		Accepted:    time.Duration(m.GetAccepted()),
		Committed:   time.Duration(m.GetCommitted()),
		Queued:      time.Duration(m.GetQueued()),
		Placed:      time.Duration(m.GetPlaced()),
		Assigned:    time.Duration(m.GetAssigned()),
		Image:       time.Duration(m.GetImage()),
		Create:      time.Duration(m.GetCreate()),
		Start:       time.Duration(m.GetStart()),
		Run:         time.Duration(m.GetRun()),
		Output:      time.Duration(m.GetOutput()),
		Reported:    time.Duration(m.GetReported()),
		LeaderTotal: time.Duration(m.GetLeaderTotal()),
		Warm:        m.GetWarm(),
	}
}
