package api

import (
	"encoding/base64"
	"fmt"
	"time"
	"unicode/utf8"
)

// TaskRequest is the body of POST /v2/tasks. Only Image is required. A zero field has its
// default value.
type TaskRequest struct {
	Image      string   `json:"image"`
	Pull       string   `json:"pull,omitempty"`       // always | missing (the default) | never
	Command    []string `json:"command,omitempty"`    // replaces the image's CMD
	Entrypoint []string `json:"entrypoint,omitzero"`  // empty but not nil: none at all
	Env        []string `json:"env,omitempty"`        // KEY=value
	SecretEnv  []string `json:"secret_env,omitempty"` // KEY=value, encrypted and never returned
	Secrets    []string `json:"secrets,omitempty"`    // NAME or VARIABLE=NAME of stored secrets; see Client.SetSecret
	Workdir    string   `json:"workdir,omitempty"`
	User       string   `json:"user,omitempty"`
	// Identity has an entry NAME=AUDIENCE for each OpenID Connect token that the task gets in IdentityDir. The entries
	// IdentityGoogle and IdentityAWS need no audience.
	Identity []string `json:"identity,omitempty"`
	// Datasets has an entry NAME:PATH for each data set that is mounted read-only in the container. The task runs on a
	// node whose operator has opened all of these names to the caller's team.
	Datasets []string `json:"datasets,omitempty"`

	Stdin     *Content      `json:"stdin,omitempty"`      // the program's whole standard input
	OpenStdin bool          `json:"open_stdin,omitempty"` // keep stdin open for Attach
	TTY       bool          `json:"tty,omitempty"`        // give the program a terminal
	TTYSize   *TerminalSize `json:"tty_size,omitempty"`   // when the program starts; default 24 by 80
	Files     []File        `json:"files,omitempty"`      // written before the program starts
	// FilesTar is a tar, plain or compressed with gzip, that is unpacked before Files are written.
	// Unlike one that Client.SendFiles sends, the cluster keeps it for further attempts.
	FilesTar *Content `json:"files_tar,omitempty"`
	// AwaitFiles: the program starts once Client.SendFiles has sent further files.
	AwaitFiles bool `json:"await_files,omitempty"`
	// FilesDigest is a text of the caller's choice that identifies the files of FilesTar or
	// AwaitFiles. It stands for them when requests with the same idempotency key are compared.
	FilesDigest string `json:"files_digest,omitempty"`

	// Exec lets the task's owner run commands in its container, copy files and connect to ports while it runs.
	Exec bool `json:"exec,omitempty"`
	// Idle means that the task has no program of its own, and runs until it is cancelled or reaches its
	// deadline. It implies Exec and at_most_once. Timeouts.Total is then one hour by default.
	Idle bool `json:"idle,omitempty"`
	// OnDeadline is OnDeadlineEnd, or OnDeadlinePause, which needs Idle and an object store. By default, a sandbox is
	// paused if the cluster can save it, and its files stay for its Retention. Otherwise it ends, and Task.Warning says so.
	OnDeadline string `json:"on_deadline,omitempty"`
	// AutoResume makes a call into a paused task resume it. It needs Idle. With OnDeadlinePause, the
	// deadline moves while the task is in use.
	AutoResume bool `json:"auto_resume,omitempty"`
	// SaveEvery is how often the changed files of a running sandbox are saved, so that it can resume after the loss of its machine.
	// It is at least 1s, or 0 for never, and needs Idle and an object store. The default is 5m with OnDeadlinePause, and otherwise 0.
	SaveEvery *Duration `json:"save_every,omitempty"`
	// PublicPorts are served at their HTTP addresses to anybody, without a link. It may have AllPorts. It needs Exec or
	// Idle, and the cluster's setting allow_public_ports.
	PublicPorts []int `json:"public_ports,omitempty"`
	// PortHost is the header Host that the task's servers get instead of their address, such as "localhost:${PORT}".
	PortHost string `json:"port_host,omitempty"`
	// AllowHosts is what a task with the network "hosts" may reach, such as "example.com", "*.example.org:22" or
	// "192.0.2.0/24". It makes that network the default.
	AllowHosts []string `json:"allow_hosts,omitempty"`

	Outputs []string `json:"outputs,omitempty"` // paths to keep when the program has ended
	// MaxOutputs is how large the tar of Outputs may be. The default is the most that the cluster and the key allow.
	MaxOutputs Size `json:"max_outputs,omitzero"`
	// CreateOutputs creates each missing path of Outputs as a directory of the program's user, before the program starts.
	CreateOutputs bool `json:"create_outputs,omitempty"`

	// StopSignal is sent to the program at its time limits and when the task is cancelled.
	// The default is the image's, or SIGTERM. See Timeouts.Grace.
	StopSignal string `json:"stop_signal,omitempty"`
	// AllowSetuid lets sudo and other setuid programs work. It implies CapabilitiesDocker, unless CapAdd has SETGID and SETUID.
	AllowSetuid bool `json:"allow_setuid,omitempty"`
	// AllowOOMKills lets the task succeed if its program exits with 0 although another process was killed for memory.
	AllowOOMKills bool `json:"allow_oom_kills,omitempty"`

	Resources    Resources         `json:"resources,omitzero"`
	Ulimits      []string          `json:"ulimits,omitempty"`      // name=soft:hard, as for docker run
	Capabilities string            `json:"capabilities,omitempty"` // none (the default) | docker
	CapAdd       []string          `json:"cap_add,omitempty"`      // ALL: all that tasks may have
	Network      string            `json:"network,omitempty"`      // none | egress | hosts
	Isolation    string            `json:"isolation,omitempty"`    // default | gvisor
	Timeouts     Timeouts          `json:"timeouts,omitzero"`
	Retry        Retry             `json:"retry,omitzero"`
	Delivery     string            `json:"delivery,omitempty"` // at_least_once | at_most_once
	Lease        Duration          `json:"lease,omitzero"`
	Placement    Placement         `json:"placement,omitzero"`
	Priority     int               `json:"priority,omitzero"` // among the waiting tasks of the key, -100 to 100
	RegistryAuth *RegistryAuth     `json:"registry_auth,omitempty"`
	MaxOutput    Size              `json:"max_output,omitzero"`
	MaxInline    *Size             `json:"max_inline,omitempty"`
	Labels       map[string]string `json:"labels,omitempty"`
	Retention    Duration          `json:"retention,omitzero"`

	// Webhook is called when the task has finished. In a batch, set BatchRequest.Webhook instead.
	Webhook *Webhook `json:"webhook,omitempty"`
}

// The values of TaskRequest.Pull.
const (
	PullAlways  = "always"  // the registry is asked before every attempt
	PullMissing = "missing" // the image is pulled if the node does not have it
	PullNever   = "never"   // the image has to be on the node
)

// MaxFilesDigest is how many printable ASCII characters TaskRequest.FilesDigest may have.
const MaxFilesDigest = 128

// Content is bytes in a request: text unchanged, anything else in base64.
type Content struct {
	Encoding string `json:"encoding,omitempty"` // utf-8 (the default) | base64
	Data     string `json:"data"`
}

// NewContent wraps any bytes.
func NewContent(b []byte) Content {
	if utf8.Valid(b) {
		return Content{Encoding: EncodingUTF8, Data: string(b)}
	}
	return Content{Encoding: EncodingBase64, Data: base64.StdEncoding.EncodeToString(b)}
}

// File is a file that is written before the program starts.
type File struct {
	Path    string  `json:"path"`           // absolute and clean
	Mode    string  `json:"mode,omitempty"` // permission bits in octal; default 0644
	Content Content `json:"content"`
}

// SpecFile is a File as accepted; its content is not shown.
type SpecFile struct {
	Path  string `json:"path"`
	Mode  string `json:"mode"`
	Bytes int64  `json:"bytes"`
}

// Resources are a task's reservations and limits.
type Resources struct {
	CPU      CPU   `json:"cpu,omitzero"`       // reserved
	CPULimit CPU   `json:"cpu_limit,omitzero"` // limit
	Memory   Size  `json:"memory,omitzero"`    // limit
	Pids     int64 `json:"pids,omitzero"`
	Shm      Size  `json:"shm,omitzero"` // of /dev/shm, which counts as memory; default: Memory
	// Disk is how much the program may write into its container's files. Zero: as much as its
	// node has room for.
	Disk Size `json:"disk,omitzero"`
	// MemoryReservation is what the task's node sets aside for it. Zero: all of Memory. Less needs the cluster's
	// setting overbook_memory, and a task that uses more than this may lose processes when its node runs short.
	MemoryReservation Size `json:"memory_reservation,omitzero"`
	// GPUs is how many whole GPUs the task has to itself. It cannot be combined with gVisor.
	GPUs int64 `json:"gpus,omitzero"`
}

// Timeouts are the time limits of a task. Zero is the default. Total has one only for an idle task.
type Timeouts struct {
	Queue Duration `json:"queue,omitzero"`
	Pull  Duration `json:"pull,omitzero"`
	Run   Duration `json:"run,omitzero"`
	Total Duration `json:"total,omitzero"`
	// Grace is how long the program may run after its stop signal before it is killed. Nil is
	// the default, 10s; with 0 there is no signal.
	Grace *Duration `json:"grace,omitempty"`
	// Paused is how long an idle task may be paused before it ends. The default is 30 days, or the task's Retention
	// if nobody has ever asked for its pause.
	Paused Duration `json:"paused,omitzero"`
	// Idle is how long a sandbox may be unused before it ends or is paused, as OnDeadline says: from 1s to 168h, or 0 for no
	// limit. If it is set, the default of Total is Run instead of an hour.
	Idle Duration `json:"idle,omitzero"`
}

// Retry limits how often an attempt is repeated, with separate limits for infrastructure
// and program failures. With at_most_once nothing is repeated.
type Retry struct {
	// Infrastructure is how often an attempt that was lost to a failure of the service's
	// machines is repeated. The first repetition comes at once. Nil is the default, 3.
	Infrastructure *int `json:"infrastructure,omitempty"`
	// Program is how often a program is run again that exited with a code other than 0.
	// The default is 0.
	Program int `json:"program,omitzero"`
	// OnExitCodes limits these repetitions to the listed exit codes. 137 includes
	// oom_killed and 124 includes timed_out, which are not repeated otherwise.
	OnExitCodes []int `json:"on_exit_codes,omitempty"`
	// Backoff is the pause before the first repetition of a program. It doubles
	// with each, up to 5 minutes, and up to half of it is added at random. The
	// default is one second.
	Backoff Duration `json:"backoff,omitzero"`
}

// Placement says where a task may run.
type Placement struct {
	Zones  []string `json:"zones,omitempty"`
	Spread string   `json:"spread,omitempty"` // spread | pack
	// Constraints are up to 16 conditions on the labels of the node, all of which must hold:
	// "disk==ssd", "disk!=hdd", "arch in (amd64,arm64)", "arch notin (arm)", "gpu", "!spot".
	Constraints []string `json:"constraints,omitempty"`
}

// The values of TaskRequest.Isolation.
const (
	IsolationDefault = "default" // a container that shares its machine's kernel
	IsolationGVisor  = "gvisor"  // a container in gVisor
)

// RegistryAuth are the caller's own credentials for the image's registry.
type RegistryAuth struct {
	Username string `json:"username"`
	Password string `json:"password"`
	Email    string `json:"email,omitempty"`
}

// Spec is a task as accepted, with all defaults filled in and without secrets.
type Spec struct {
	Image       string   `json:"image"`
	Pull        string   `json:"pull,omitempty"` // always or never; absent for missing
	Command     []string `json:"command,omitempty"`
	Entrypoint  []string `json:"entrypoint,omitzero"`
	Env         []string `json:"env,omitempty"`
	SecretEnv   []string `json:"secret_env,omitempty"` // names only
	Secrets     []string `json:"secrets,omitempty"`
	HeaderHosts []string `json:"header_hosts,omitempty"` // the hosts for whose requests the task was given secrets
	Identity    []string `json:"identity,omitempty"`
	// HeaderIdentity lists, as NAME=AUDIENCE, the tokens that only added headers carry. E2B's option iam asks for them.
	HeaderIdentity  []string          `json:"header_identity,omitempty"`
	Datasets        []string          `json:"datasets,omitempty"`
	Workdir         string            `json:"workdir,omitempty"`
	User            string            `json:"user,omitempty"`
	StdinBytes      int64             `json:"stdin_bytes,omitempty"`
	OpenStdin       bool              `json:"open_stdin,omitempty"`
	TTY             bool              `json:"tty,omitempty"`
	Files           []SpecFile        `json:"files,omitempty"`
	FilesTarBytes   int64             `json:"files_tar_bytes,omitempty"`
	AwaitFiles      bool              `json:"await_files,omitempty"`
	Exec            bool              `json:"exec,omitempty"`
	Idle            bool              `json:"idle,omitempty"`
	OnDeadline      string            `json:"on_deadline,omitempty"`      // pause, or absent for end
	PauseByDefault  bool              `json:"pause_by_default,omitempty"` // OnDeadline is pause although the request has not chosen that
	AutoResume      bool              `json:"auto_resume,omitempty"`
	SaveEvery       Duration          `json:"save_every,omitzero"`
	PublicPorts     []int             `json:"public_ports,omitempty"`
	PortHost        string            `json:"port_host,omitempty"`
	AllowHosts      []string          `json:"allow_hosts,omitempty"`
	Outputs         []string          `json:"outputs,omitempty"`
	StopSignal      string            `json:"stop_signal,omitempty"` // empty: the image's, or SIGTERM
	Resources       Resources         `json:"resources"`
	Ulimits         []string          `json:"ulimits,omitempty"`
	Capabilities    string            `json:"capabilities,omitempty"` // docker, or absent for none
	CapAdd          []string          `json:"cap_add,omitempty"`
	AllowSetuid     bool              `json:"allow_setuid,omitempty"`
	AllowOOMKills   bool              `json:"allow_oom_kills,omitempty"`
	Network         string            `json:"network"`
	Isolation       string            `json:"isolation,omitempty"` // gvisor, or absent for the default
	Timeouts        Timeouts          `json:"timeouts"`
	Retry           Retry             `json:"retry"`
	Delivery        string            `json:"delivery"`
	Lease           Duration          `json:"lease"`
	Placement       Placement         `json:"placement"`
	Priority        int               `json:"priority,omitzero"`
	HasRegistryAuth bool              `json:"has_registry_auth,omitempty"`
	MaxOutput       Size              `json:"max_output"`
	MaxOutputs      Size              `json:"max_outputs,omitzero"` // zero: the constant MaxOutputs
	CreateOutputs   bool              `json:"create_outputs,omitempty"`
	Labels          map[string]string `json:"labels,omitempty"`
	Retention       Duration          `json:"retention"`
}

// Task is a task as the service returns it.
type Task struct {
	ID             string `json:"id"`
	Owner          string `json:"owner,omitempty"`        // the key it belongs to, or team:NAME
	SubmittedBy    string `json:"submitted_by,omitempty"` // the key, if the owner is a team
	KeyName        string `json:"key_name,omitempty"`     // the name of the key that submitted it
	CID            string `json:"cid"`                    // correlation id of the request that made it
	TraceID        string `json:"trace_id,omitempty"`     // W3C, of that request
	IdempotencyKey string `json:"idempotency_key,omitempty"`
	Batch          string `json:"batch,omitempty"` // the batch of which the task is an item
	State          string `json:"state"`
	Outcome        string `json:"outcome,omitempty"` // set once finished
	ExitCode       *int   `json:"exit_code,omitempty"`
	// StopExitCode is the exit code of a program that ended by itself after its stop signal.
	// ExitCode is nil then, because the program did not finish its work.
	StopExitCode *int   `json:"stop_exit_code,omitempty"`
	Signal       string `json:"signal,omitempty"` // that ended the program
	// Exceeded is ExceededDisk if the program was killed because of what it wrote into its
	// container's files. The outcome is exited then, with the exit code 137.
	Exceeded string `json:"exceeded,omitempty"`
	// RefusedHosts are the last 32 hosts that a finished task was refused or could not reach, the most recent one last.
	RefusedHosts []RefusedHost `json:"refused_hosts,omitempty"`
	Reason       string        `json:"reason,omitempty"`
	// Warning says why a task may not do what was meant, even if it succeeds.
	Warning string `json:"warning,omitempty"`
	// Hint says what a program that failed may have lacked.
	Hint string `json:"hint,omitempty"`
	// Stopping is the outcome an unfinished task was asked to end with.
	Stopping string `json:"stopping,omitempty"`
	// Deadline is when the task is stopped unless it has finished before. Timeouts.Total sets it, and
	// Client.SetDeadline moves it. It is zero if there is none.
	Deadline time.Time `json:"deadline,omitzero"`

	// Paused is set while the task is a paused sandbox. State is then pending; see Status.
	Paused *Pause `json:"paused,omitempty"`
	// SavedAt is the time of an unfinished sandbox's last save, which has every earlier write. It stays while no file changes.
	SavedAt time.Time `json:"saved_at,omitzero"`
	// SaveError says why the last periodic save has failed.
	SaveError string `json:"save_error,omitempty"`
	// Rollback is nil unless the sandbox has ever lost changes, or processes without its owner's request.
	Rollback *Rollback `json:"rollback,omitempty"`
	// Moves is how often the sandbox has been moved to another node, which has ended its processes.
	Moves int `json:"moves,omitempty"`
	// PauseError says why the last pause at the deadline or the last move has failed.
	PauseError string `json:"pause_error,omitempty"`
	ForkOf     string `json:"fork_of,omitempty"` // the sandbox of which this one is a copy

	Stdout *Stream `json:"stdout,omitempty"`
	Stderr *Stream `json:"stderr,omitempty"`
	// OutputIncomplete: some of the output that was requested inline is no longer
	// available. Stdout and Stderr hold only the beginning.
	OutputIncomplete bool `json:"output_incomplete,omitempty"`

	// Outputs describes the files that were requested. It is nil until the task has
	// finished, and if its program never ran.
	Outputs *Outputs `json:"outputs,omitempty"`
	// Stored is true if the cluster's object store has the output and the files, so that they outlive
	// the agent. It is false if some are only on an agent, and NotStoredBecause then says why. It is
	// nil if the cluster has no object store, or if the task's record holds all of the output.
	Stored           *bool  `json:"stored,omitempty"`
	NotStoredBecause string `json:"not_stored_because,omitempty"`
	// FilesStored means that the object store has the files that were sent for the task, so that a
	// further attempt gets them without the caller.
	FilesStored bool `json:"files_stored,omitempty"`

	// Usage is what the last attempt used, if that is known.
	Usage *Usage `json:"usage,omitempty"`

	ImageDigest string    `json:"image_digest,omitempty"`
	ImageUser   string    `json:"image_user,omitempty"` // that the image names, if the task names none
	Node        string    `json:"node,omitempty"`
	NodeName    string    `json:"node_name,omitempty"` // empty if the cluster no longer knows the node
	Zone        string    `json:"zone,omitempty"`
	Attempts    []Attempt `json:"attempts"`

	SubmittedAt time.Time `json:"submitted_at,omitzero"`
	FinishedAt  time.Time `json:"finished_at,omitzero"`
	Times       *Times    `json:"times,omitempty"`
	OverheadMS  *float64  `json:"overhead_ms,omitempty"` // total minus Times.Run and Times.Unreported
	// Warm is "hit" if the task ran in a warm container. Otherwise it is the reason why
	// it did not: first, empty, budget, draining or ended. It is empty if the node starts
	// no warm containers.
	Warm string `json:"warm,omitempty"`

	// NotBefore is the earliest time at which a task whose program is run again may be
	// placed.
	NotBefore      time.Time `json:"not_before,omitzero"`
	WaitingBecause string    `json:"waiting_because,omitempty"`
	QueuePosition  int       `json:"queue_position,omitempty"` // among the waiting tasks of its key; 1 is the next
	// RoomExpected is set for a waiting idle task if its room is being freed, or the cluster can add a machine.
	RoomExpected bool `json:"room_expected,omitempty"`
	// ImageProgress is set while an assigned task waits for the download of its image, unless its agent does not answer.
	ImageProgress *ImageProgress `json:"image_progress,omitempty"`

	Spec Spec `json:"spec"`
}

// Finished reports whether the task has finished and has its outcome.
func (t *Task) Finished() bool { return t.State == StateFinished }

// Stream is one output stream in an answer.
type Stream struct {
	Encoding string `json:"encoding,omitempty"` // utf-8 | base64; absent where data is
	Data     string `json:"data,omitempty"`
	Bytes    int64  `json:"bytes"`  // that the program wrote
	Kept     int64  `json:"kept"`   // that are kept
	SHA256   string `json:"sha256"` // of the kept bytes, hex
	// Truncated: the program wrote more than is kept.
	Truncated bool `json:"truncated"`
	// Tail is the end of a truncated stream: its last 4 KiB or less, from the byte TailOffset
	// on. The bytes from Kept to TailOffset are lost.
	TailEncoding string `json:"tail_encoding,omitempty"` // as Encoding
	Tail         string `json:"tail,omitempty"`
	TailOffset   int64  `json:"tail_offset,omitempty"`
	// Attempt is set in the streams of an Attempt, and is its number. Their Tail has at most 512 bytes.
	Attempt int `json:"attempt,omitempty"`
}

// Usage is what a program and its children have used.
type Usage struct {
	CPU Duration `json:"cpu"` // processor time
	// MemoryPeak is the highest use of memory, with cached files. It is 0 if the node's
	// kernel does not say.
	MemoryPeak Size `json:"memory_peak,omitzero"`
	// OOMKills is how many processes were killed because memory ran out. See TaskRequest.AllowOOMKills.
	OOMKills int64 `json:"oom_kills,omitzero"`
	// PidsRefused is how many processes and threads were refused at the limit Resources.Pids.
	PidsRefused int64 `json:"pids_refused,omitzero"`
}

// Outputs describes the files that a task left: one tar, which Client.Outputs returns.
type Outputs struct {
	Bytes   int64  `json:"bytes"` // of the tar
	Entries int    `json:"entries"`
	SHA256  string `json:"sha256"` // of the tar, hex
	// Truncated: there was more than is kept.
	Truncated bool     `json:"truncated"`
	Missing   []string `json:"missing,omitempty"` // paths that did not exist
	// LeftOut are the first files that did not fit, and LeftOutCount is the number of all.
	LeftOut      []LeftOut `json:"left_out,omitempty"`
	LeftOutCount int       `json:"left_out_count,omitempty"`
	// Lost says why the files could not be kept. There is no tar then.
	Lost string `json:"lost,omitempty"`
}

// LeftOut is a file that was not kept because there was no room for it.
type LeftOut struct {
	Path  string `json:"path"`            // a long one begins with "..."
	Bytes int64  `json:"bytes,omitempty"` // 0: unknown
}

// The sets of capabilities that a program has besides those of CapAdd.
const (
	CapabilitiesNone   = "none"
	CapabilitiesDocker = "docker" // those that Docker gives every container
)

// Encodings of output in JSON.
const (
	EncodingUTF8   = "utf-8"
	EncodingBase64 = "base64"
)

// Content returns the decoded bytes of Data, which is only the beginning of a long stream. Client.Download gets all of it.
func (s *Stream) Content() ([]byte, error) { return decode(s.Encoding, s.Data) }

// TailContent returns the decoded bytes of Tail.
func (s *Stream) TailContent() ([]byte, error) { return decode(s.TailEncoding, s.Tail) }

func decode(encoding, data string) ([]byte, error) {
	switch encoding {
	case EncodingUTF8, "":
		return []byte(data), nil
	case EncodingBase64:
		b, err := base64.StdEncoding.DecodeString(data)
		if err != nil {
			return nil, fmt.Errorf("decode output: %w", err)
		}
		return b, nil
	}
	return nil, fmt.Errorf("decode output: unknown encoding %q", encoding)
}

// Attempt is one run of a task on one node.
type Attempt struct {
	Number   int    `json:"number"`
	Node     string `json:"node"`
	NodeName string `json:"node_name,omitempty"`
	Zone     string `json:"zone"`
	Outcome  string `json:"outcome,omitempty"`
	// ExitCode is set if the program ended by itself.
	ExitCode *int      `json:"exit_code,omitempty"`
	Reason   string    `json:"reason,omitempty"`
	Placed   time.Time `json:"placed,omitzero"`
	Started  time.Time `json:"started,omitzero"`
	Ended    time.Time `json:"ended,omitzero"`
	// RetryAt is the earliest time of the next attempt if the program is run again after
	// a pause.
	RetryAt time.Time `json:"retry_at,omitzero"`
	// Saved means that a pause or a move has ended the attempt, and kept its files. Outcome is then interrupted.
	Saved bool `json:"saved,omitempty"`
	// PassedOn means that the program never started, and that the task was queued again: for another node, or, with
	// OutcomeCancelled, to wait for its turn in its batch. That costs no retry.
	PassedOn bool `json:"passed_on,omitempty"`
	// Stdout and Stderr are set if the task was queued again after this attempt, and the cluster has recorded the attempt's
	// output. They have no Data. Task.OfAttempt leads to the bytes.
	Stdout *Stream `json:"stdout,omitempty"`
	Stderr *Stream `json:"stderr,omitempty"`
}

// TaskList is one page of tasks, newest first.
type TaskList struct {
	Tasks []Task `json:"tasks"`
	// Next is the cursor of the next page, empty on the last. A page may be
	// short or empty and still have a next one.
	Next string `json:"next_cursor,omitempty"`
}
