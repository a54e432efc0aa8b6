package initwire

import "time"

// Message is the payload of a frame that is neither output nor input.
type Message interface {
	Kind() Kind
	append(to []byte) []byte
}

// Hello is the first frame of every connection.
type Hello struct {
	Version   int
	Nonce     string
	Requested bool // init has a StartRequest
	Started   bool // the program was executed
	Ended     bool // Failed or Exit follows after the output
	// Stdout and Stderr are the lowest offsets that init still has.
	Stdout, Stderr int64
	// Stdin is the offset up to which init has its input.
	Stdin int64
	// Clock is init's CLOCK_BOOTTIME if that is not the machine's (GVisorEnv), and otherwise 0 and not
	// sent. All times of the connection are by init's clock.
	Clock time.Duration
}

// Started reports that the program was executed.
type Started struct {
	Boottime time.Duration // CLOCK_BOOTTIME
	Unix     time.Duration // CLOCK_REALTIME
	PID      int           // in the container
}

// FailKind is the reason why a program was never executed.
type FailKind string

// The reasons of Failed.
const (
	NoCommand     FailKind = "no_command"     // no such file, or not in PATH
	NotExecutable FailKind = "not_executable" // a directory, no permission, or not a program
	BadUser       FailKind = "bad_user"
	BadWorkdir    FailKind = "bad_workdir"
	BadArg        FailKind = "bad_arg" // arguments and environment are too long
	BadFile       FailKind = "file"    // a file of the start request could not be written
	BadLimit      FailKind = "rlimit"  // a resource limit of the start request was refused
	BadOther      FailKind = "other"
)

// Failed reports that the program was not executed and will not be.
type Failed struct {
	Reason FailKind
	Errno  int    // 0 if no system call failed
	Text   string // a message for the task's caller
}

// Cause is what ended a program.
type Cause string

// The causes of Exit.
const (
	CauseProgram  Cause = "program"   // the program ended by itself or by a signal within the container
	CauseRunLimit Cause = "run_limit" // also if the program ended by itself after its stop signal
	CauseLease    Cause = "lease"
	CauseKilled   Cause = "killed" // by a Kill message
)

// Exit reports how the program ended. No other process of the container is left.
type Exit struct {
	Code      int // 128+Signal if a signal ended the program
	Signal    int
	Cause     Cause
	Started   time.Duration // CLOCK_BOOTTIME
	Ended     time.Duration // CLOCK_BOOTTIME, when init noticed the end
	StartedAt time.Duration // CLOCK_REALTIME
	// Stdout and Stderr are the total number of bytes that the program wrote.
	Stdout, Stderr int64
	// Passed means that something other than the agent sent the program a signal through
	// init. Earlier versions of init and agent don't know the field, so it is only sent
	// if it is true.
	Passed bool
}

// StdinTaken reports how far the program has read its input.
type StdinTaken struct {
	Offset int64
	Closed bool // the program has closed its input; further input is dropped
}

// Position is the offset up to which an agent has stored each stream.
type Position struct{ Stdout, Stderr int64 }

// Resume is the answer to every Hello.
type Resume Position

// Ack tells init how much output the agent has stored since its Resume.
type Ack Position

// Lease sets the time at which init ends everything. An earlier time than the current one
// is ignored.
type Lease struct{ Deadline time.Duration } // CLOCK_BOOTTIME

// StdinClose closes the program's input after everything that was sent before.
type StdinClose struct{}

// Resize sets the terminal's size.
type Resize Size

// Signal sends a signal to the program.
type Signal struct{ Number int }

// Kill ends all processes at once.
type Kill struct{}

// Done reports that the agent has received Exit or Failed.
type Done struct{}

// Size is a terminal's size.
type Size struct{ Rows, Cols uint16 }

// StdinMode selects the program's standard input.
type StdinMode byte

// The modes. With a terminal, all of them use it.
const (
	StdinNone   StdinMode = iota // /dev/null
	StdinInline                  // the start request's Input, then its end
	StdinStream                  // the start request's Input, then Stdin frames
)

// StartRequest describes the program to run.
type StartRequest struct {
	// Argv is the whole command line. Argv[0] is looked up like in Docker, in the
	// container and in Env's PATH.
	Argv []string
	// Env is the whole environment. Missing variables PATH, HOME, HOSTNAME and, with a
	// terminal, TERM get Docker's values.
	Env     []string
	Workdir string // "": /. It is created if it is missing
	// User has Docker's format: "", name, uid, name:group, uid:gid.
	User   string
	Groups []string // further groups, by name or number
	TTY    *Size
	Stdin  StdinMode
	// Input is the beginning of the stream. The offsets of Stdin frames continue after
	// it.
	Input    []byte
	Files    []File
	Rlimits  []Rlimit
	RunLimit time.Duration // 0: none
	// At its run limit the program gets StopSignal, and everything is killed Grace later.
	// Without a Grace it is killed at once.
	StopSignal int
	Grace      time.Duration
	Lease      time.Duration // as Lease.Deadline
	// OOMScoreAdj is set for the program.
	OOMScoreAdj int
	// Caps are the capabilities (1 << number) of a program that runs as root. Others have
	// none.
	Caps  uint64
	Umask uint32
	// AllowSetuid lets the program gain other ids, and at most Caps, from the files that it executes.
	AllowSetuid bool
	// Anywhere starts ecs-helper as root, so that it can act as User with access to all files. Only PID 1 sets it.
	Anywhere bool
	// Resumed means that the container has the saved files of an idle task. It then starts even if User or Workdir is
	// unusable, and Workdir is not created.
	Resumed bool
	// Unpack means that the tar at Dir/Tar has files for the program. They are created before Files.
	Unpack bool
	// Directories are created for the program's user after Files, unless something exists at their paths.
	Directories []string
	// Bundles are files with certificates that the task's variables name. Each is copied to its OwnBundle, together with
	// Dir/Authority. One that the program cannot read is replaced by Dir/Bundle.
	Bundles []string
	// Helper, unless it is nil, makes init serve calls of package sandbox.
	Helper *Helper
}

// Helper has the settings of the helper. The rest of the start request has the defaults of its commands.
type Helper struct {
	Idle   bool   // there is no program, and the task runs until it is ended
	Nonce  string // its first bytes on each connection to HelperSocket
	Output int64  // how many bytes of output it may keep for all commands together
}

// File is written before the program starts, and belongs to the program's user.
type File struct {
	Path    string // absolute
	Mode    uint32
	Content []byte
}

// Rlimit is one resource limit.
type Rlimit struct {
	Resource   int // RLIMIT_...
	Soft, Hard uint64
}

// Kind implements Message.
func (Hello) Kind() Kind { return KindHello }

// Kind implements Message.
func (Started) Kind() Kind { return KindStarted }

// Kind implements Message.
func (Failed) Kind() Kind { return KindFailed }

// Kind implements Message.
func (Exit) Kind() Kind { return KindExit }

// Kind implements Message.
func (StdinTaken) Kind() Kind { return KindStdinTaken }

// Kind implements Message.
func (Resume) Kind() Kind { return KindResume }

// Kind implements Message.
func (StartRequest) Kind() Kind { return KindStartRequest }

// Kind implements Message.
func (Lease) Kind() Kind { return KindLease }

// Kind implements Message.
func (Ack) Kind() Kind { return KindAck }

// Kind implements Message.
func (StdinClose) Kind() Kind { return KindStdinClose }

// Kind implements Message.
func (Resize) Kind() Kind { return KindResize }

// Kind implements Message.
func (Signal) Kind() Kind { return KindSignal }

// Kind implements Message.
func (Kill) Kind() Kind { return KindKill }

// Kind implements Message.
func (Done) Kind() Kind { return KindDone }

// ExitNoSignals is the exit code of an init that may not send signals to the processes of its container.
const ExitNoSignals = 71
