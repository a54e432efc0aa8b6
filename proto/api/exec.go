package api

import (
	"fmt"
	"time"
)

// ExecRequest is the body of POST /v2/tasks/{id}/exec. Only Command is required. What it leaves
// empty is taken from the task.
type ExecRequest struct {
	Command []string `json:"command"` // the image's entry point is not used
	// Name identifies the command in its task. A repeated request with the same name finds the
	// first command, and does not start a second one.
	Name    string   `json:"name,omitempty"`
	Env     []string `json:"env,omitempty"` // KEY=value, in addition to the task's
	Workdir string   `json:"workdir,omitempty"`
	User    string   `json:"user,omitempty"`

	Stdin     *Content      `json:"stdin,omitempty"`      // all of the standard input, or with OpenStdin its beginning
	OpenStdin bool          `json:"open_stdin,omitempty"` // keep the standard input open for Sandbox.Input
	TTY       bool          `json:"tty,omitempty"`        // with a terminal, all output is standard output
	TTYSize   *TerminalSize `json:"tty_size,omitempty"`   // default 24 by 80

	// Timeout is how long the command may run before its process group is killed. Zero is no limit.
	Timeout Duration `json:"timeout,omitzero"`
	// AwaitReader announces a call of Sandbox.Follow. The command then waits up to a minute for its
	// reader before output is overwritten.
	AwaitReader bool `json:"await_reader,omitempty"`

	// FirstTry is for a caller that repeats a whole call with the same Name, and says when the first call began. If the
	// sandbox was paused or moved since, the call fails with CodeRestarted instead of running the command again.
	FirstTry time.Time `json:"-"`
}

// Exec is a command in a running task.
type Exec struct {
	Name    string   `json:"name"`
	PID     int      `json:"pid"`               // in the container
	Command []string `json:"command,omitempty"` // cut after 4 KiB, and dropped together with old output
	User    string   `json:"user,omitempty"`
	Workdir string   `json:"workdir,omitempty"`
	TTY     bool     `json:"tty,omitempty"`

	State      string    `json:"state"` // StateRunning or StateFinished
	StartedAt  time.Time `json:"started_at"`
	FinishedAt time.Time `json:"finished_at,omitzero"`
	// ExitCode is nil while the command runs. If a signal has ended it, it is 128 plus the signal's number.
	ExitCode *int   `json:"exit_code,omitempty"`
	Signal   string `json:"signal,omitempty"`
	TimedOut bool   `json:"timed_out,omitempty"`
	// Shortage is set if a process of the task was killed for lack of a resource while the command ran. It is
	// a sentence for people that names the limit. The process may have belonged to another command.
	Shortage string `json:"shortage,omitempty"`

	Stdout ExecOutput `json:"stdout"`
	Stderr ExecOutput `json:"stderr"`
}

// Finished reports whether the command has ended.
func (e *Exec) Finished() bool { return e.State == StateFinished }

// ExecOutput is the end of one stream of a command: at most its last MiB. In lists, and at the end
// of output that was followed, Data is empty.
type ExecOutput struct {
	Encoding  string `json:"encoding"` // utf-8 | base64
	Data      string `json:"data"`
	Bytes     int64  `json:"bytes"`     // how many the command has written
	Offset    int64  `json:"offset"`    // of the first byte of Data
	Truncated bool   `json:"truncated"` // Data is not all of the stream
}

// Content returns the bytes of Data.
func (o ExecOutput) Content() ([]byte, error) { return decode(o.Encoding, o.Data) }

// Whole returns all that the command has written to the stream. The error has CodeOutputTruncated if Data is only its end.
func (o ExecOutput) Whole() ([]byte, error) {
	if o.Truncated {
		return nil, errTruncated(fmt.Sprintf("the command wrote %d bytes; read them with Sandbox.Follow, or redirect them to a file", o.Bytes))
	}
	return o.Content()
}

// ExecList is the answer of GET /v2/tasks/{id}/exec: the commands that run, oldest first.
type ExecList struct {
	Commands []Exec `json:"commands"`
}

// ExecEvent is one line of GET /v2/tasks/{id}/exec/{name}/output. It is a piece of output if Stream
// is set. The last line has Exit or Error. An empty one only keeps the connection open.
type ExecEvent struct {
	Stream   string `json:"stream,omitempty"` // Stdout or Stderr
	Offset   *int64 `json:"offset,omitempty"` // beyond the end of the previous piece if output was overwritten
	Encoding string `json:"encoding,omitempty"`
	Data     string `json:"data,omitempty"`

	Warning string `json:"warning,omitempty"` // see HeaderWarning and HeaderWarningEvents

	Exit  *Exec    `json:"exit,omitempty"`
	Error *Problem `json:"error,omitempty"`
}

// ExecInput is the answer of POST /v2/tasks/{id}/exec/{name}/input.
type ExecInput struct {
	Taken int64 `json:"taken"` // the offset for the next call
}

// SignalRequest is the body of POST /v2/tasks/{id}/exec/{name}/signal and /processes/{pid}/signal.
type SignalRequest struct {
	Signal string `json:"signal"` // INT, TERM, ... with or without SIG
}

// The values of FileEntry.Type.
const (
	TypeFile      = "file"
	TypeDirectory = "directory"
	TypeSymlink   = "symlink"
	TypeOther     = "other"
)

// FileEntry describes a file in a running task. A symbolic link is described itself.
type FileEntry struct {
	Path             string    `json:"path"` // absolute and clean
	Type             string    `json:"type"`
	Size             int64     `json:"size"`
	Mode             string    `json:"mode"`  // in octal, such as "0644"
	Owner            string    `json:"owner"` // the name, or the number if the container has none for it
	Group            string    `json:"group"`
	ModifiedAt       time.Time `json:"modified_at"`
	Link             string    `json:"link,omitempty"` // the target of a symbolic link
	LinksToDirectory bool      `json:"links_to_directory,omitempty"`
}

// FileList is the answer of GET /v2/tasks/{id}/directory.
type FileList struct {
	Entries []FileEntry `json:"entries"`
}
