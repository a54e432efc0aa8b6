package task

import "cmp"

// The names of the streams of a result.
const (
	StreamStdout  = "stdout"
	StreamStderr  = "stderr"
	StreamOutputs = "outputs" // the tar of the task's files
)

// DefaultMaxResult is how many bytes of each stream, and of its files, a task may keep in an object
// store unless the operator says otherwise. MaxResult is the most that an operator can allow.
const (
	DefaultMaxResult = 100 << 30
	MaxResult        = 4 << 40
)

// StoredFiles is the tar that was sent for a task or a batch, as the object store has it.
type StoredFiles struct {
	Name  string
	Bytes int64
}

// OutputsLimit returns how large the tar of the task's files may be, in bytes.
func (s *Spec) OutputsLimit() int64 { return cmp.Or(s.MaxOutputs, MaxOutputsBytes) }

// Stream returns the stream with that name. The result must not be changed.
func (r *Result) Stream(name string) *Stream {
	switch name {
	case StreamStderr:
		return &r.Stderr
	case StreamOutputs:
		return r.Outputs.Stream()
	}
	return &r.Stdout
}

// OnlyOnAgent returns the names of the streams that would be lost with the agent that has them.
func (r *Result) OnlyOnAgent() (names []string) {
	for _, name := range []string{StreamStdout, StreamStderr, StreamOutputs} {
		if r.Stream(name).onlyOnAgent() {
			names = append(names, name)
		}
	}
	return names
}

func (s *Stream) onlyOnAgent() bool { return s.Stored == "" && s.Kept > int64(len(s.Head)) }

// AwaitsCopy reports whether an agent holds a part of the result that is nowhere else.
func (r *Result) AwaitsCopy() bool { return r.OutputAddr != "" && len(r.OnlyOnAgent()) > 0 }

// UsesStore reports whether the object store has one of the streams.
func (r *Result) UsesStore() bool {
	return r.Stdout.Stored != "" || r.Stderr.Stored != "" || r.Outputs != nil && r.Outputs.Stored != ""
}

// Bundle is a stream in the object store that consists of numbered entries, each of which can be read by itself.
type Bundle struct {
	Name         string
	Bytes        int64 // of the whole stream
	First, Count int   // the number of the first entry, and how many there are
}

// End returns the number after that of the last entry.
func (b Bundle) End() int { return b.First + b.Count }

// LostFiles reports whether the task should have left files, and its agent could not keep them.
func (r *Result) LostFiles() bool { return r.Outputs != nil && r.Outputs.Lost != "" }
