package task

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// Spec is a caller's request. It does not change after it was accepted, except that data
// that only an attempt needs is deleted when the task finishes: see Wiped. A sandbox also gets
// its saved files as its image: see FromSaved. A new field needs an entry in Fields.
type Spec struct {
	Image      string // canonical reference, never an image id
	Stored     StoredImage
	Pull       PullPolicy
	Command    []string // replaces the image's CMD when not empty
	Entrypoint []string // replaces the image's ENTRYPOINT when not nil
	Env        []string // KEY=value, in the caller's order
	Workdir    string
	User       string // name or uid, optionally with :group; empty is the image's
	Resources  Resources
	Ulimits    []Ulimit // sorted by name, each name once
	CapAdd     []string // names without CAP_, upper case, sorted
	Network    Network
	Isolation  Isolation
	Timeouts   Timeouts
	// InfrastructureRetries is how often an attempt that was lost to infrastructure is
	// repeated under AtLeastOnce.
	InfrastructureRetries int
	// ProgramRetries is how often a program that failed is run again under AtLeastOnce;
	// see ProgramFailed. It is independent of InfrastructureRetries.
	ProgramRetries int
	// RetryExitCodes are the exit codes after which the program is run again, sorted and
	// without duplicates. Empty: all but 0.
	RetryExitCodes []int
	// RetryBackoff is the pause before a program is run again for the first time;
	// see Pause. Zero without ProgramRetries.
	RetryBackoff time.Duration
	Delivery     Delivery
	// Lease is how long the program may run without contact to the control nodes, and how
	// long the next attempt waits after contact was lost.
	Lease     time.Duration
	Placement Placement
	// Priority orders the waiting tasks of one owner, the highest first.
	Priority  int
	MaxOutput int64 // bytes kept of each stream
	// MaxOutputs is how large the tar of Outputs may be, in bytes. Zero means MaxOutputsBytes.
	MaxOutputs int64
	// CreateOutputs has each missing path of Outputs created as a directory of the program's user.
	CreateOutputs bool
	Labels        map[string]string
	// Retention is how long the finished task is kept. For an item it counts from the end of its batch.
	Retention time.Duration
	// RetentionAsked means that the caller has chosen Retention, so that the task is never deleted earlier.
	RetentionAsked bool
	// Awaited means that the caller has announced to wait for the result. See Task.ReadAt.
	Awaited bool
	// Secrets is the encrypted Secrets message. It holds registry credentials and secret_env, and since log
	// version 5 also Stdin, FilesTar and the content of Files. Those fields are then empty in the replicated
	// state, and the leader fills them in when it sends the task to an agent. Only control nodes can decrypt
	// Secrets.
	Secrets []byte
	// SecretEnvNames are the names of the variables in secret_env. They are returned to
	// the caller.
	SecretEnvNames []string
	HasAuth        bool // Secrets contains registry credentials
	// StoredSecrets and HeaderRules name the owner's stored secrets, whose values each attempt gets anew. HeaderRules can
	// change together with AllowHosts.
	StoredSecrets []SecretUse
	HeaderRules   []HeaderRule
	// Authority is set if the task's agent may add headers to its requests, which needs NetworkHosts. It names the task for which the
	// certificate authority was made. A fork keeps that of its original, because its files may have a copy of the certificate.
	Authority ID
	// Identities are the OpenID Connect tokens that each attempt gets anew. Each has another name.
	Identities []Identity
	// Datasets are sorted by path, and no path is inside another.
	Datasets []DatasetMount
	// DefaultCaps keeps Docker's default capabilities, as for all v1 tasks.
	DefaultCaps bool
	// AllowSetuid lets sudo and other setuid programs gain the privileges that root would have in this task.
	// It needs SetuidCaps.
	AllowSetuid bool
	// AllowOOMKills lets the task succeed although processes were killed. See Spec.FailsByKill.
	AllowOOMKills bool

	// Stdin is the program's whole standard input.
	Stdin     []byte
	StdinSize int64 // of Stdin; it is kept when Stdin is deleted
	// OpenStdin keeps standard input open for callers that attach.
	OpenStdin bool
	// TTY gives the program a terminal: all its output is standard output.
	TTY bool
	// TTYSize is the terminal's size at first; zero: 24 rows and 80 columns.
	TTYSize TTYSize
	// StopSignal is the name of the signal that asks the program to end. Empty: the
	// image's, or SIGTERM.
	StopSignal string
	// Exec lets the owner run commands in the container, copy files and connect to ports while the task runs.
	Exec bool
	// Idle means that the task has no program of its own, and runs until it is stopped. It implies Exec.
	Idle bool
	// PauseAtDeadline pauses an idle task at its deadline instead of ending it. With AutoResume, a call into it resumes it.
	PauseAtDeadline, AutoResume bool
	// PauseByDefault means that the owner of a sandbox has not chosen what happens at its deadline, and that the cluster
	// had an object store. See PausesByDefault.
	PauseByDefault bool
	// SaveEvery is how often the files of a running sandbox are saved. Zero means never.
	SaveEvery time.Duration
	// PublicPorts are served at their HTTP addresses without a link. The port 0 stands for all.
	PublicPorts []int
	// PortHost replaces the header Host of the requests to those addresses, also for private ports. It may contain PortPlaceholder.
	PortHost string
	// AllowHosts is what a task with NetworkHosts may reach, in the spelling of package hostlist. It can change
	// while the task runs, and each change raises HostsVersion.
	AllowHosts   []string
	HostsVersion uint64

	// FilesTar is a tar, plain or compressed with gzip, that is unpacked before Files are written.
	// No control node has checked it.
	FilesTar     []byte
	FilesTarSize int64 // of FilesTar; it is kept when FilesTar is deleted

	Files []File // written before the program starts, in this order
	// AwaitFiles: the program starts once its caller has sent a tar of files to the attempt.
	AwaitFiles bool
	// AwaitReader announces that a client will attach to the task at once. Before output beyond the limit is
	// discarded, the program is made to wait a while for that client.
	AwaitReader bool
	// AwaitMachine means that Timeouts.Queue is the short default of a waiting caller, which does not run out while a
	// machine is coming for the task.
	AwaitMachine bool
	// Outputs are the absolute, clean paths in the container that are kept when the
	// program has ended. None is inside another.
	Outputs []string
}

// SplitImage splits a reference into its name, as Docker abbreviates it, and its tag or digest with the
// character before that.
func SplitImage(image string) (name, version string) {
	image = strings.TrimPrefix(strings.TrimPrefix(image, "docker.io/"), "library/")
	last := strings.LastIndexByte(image, '/') + 1 // a colon before it belongs to a port
	if i := strings.IndexAny(image[last:], ":@"); i >= 0 {
		return image[:last+i], image[last+i:]
	}
	return image, ""
}

// File is a regular file that is written into the container before the program starts.
type File struct {
	Path    string // absolute and clean
	Mode    uint32 // permission bits
	Content []byte
	Size    int64 // of Content; it is kept when Content is deleted
}

// ClosedToFiles reports whether a clean absolute path is in a directory in which a task can have no
// files: those of the kernel, and that of ecs-init.
func ClosedToFiles(path string) bool {
	return slices.ContainsFunc([]string{"/proc/", "/sys/", "/.ecs/"}, func(dir string) bool { return strings.HasPrefix(path+"/", dir) })
}

// Wiped returns the spec without the data that only an attempt needs. Names and sizes are
// kept.
func (s Spec) Wiped() Spec {
	s.Secrets, s.Stdin, s.FilesTar = nil, nil, nil
	s.Files = slices.Clone(s.Files)
	for i := range s.Files {
		s.Files[i].Content = nil
	}
	s.HeaderRules = slices.Clone(s.HeaderRules)
	for i := range s.HeaderRules {
		s.HeaderRules[i].Sealed = nil
	}
	return s
}

// TTYSize is the size of a terminal.
type TTYSize struct{ Rows, Cols uint16 }

// Resources are a task's reservations and limits.
type Resources struct {
	MilliCPU      int64 // reserved, and the weight under contention
	MilliCPULimit int64 // limit
	Memory        int64 // bytes; the limit, and the reservation unless there is a MemoryReservation
	Pids          int64
	Shm           int64 // bytes, the size of /dev/shm; 0: as large as Memory, which includes it
	Disk          int64 // bytes that the program may write into its container's files; 0: no limit of its own
	GPUs          int64 // whole ones, which no other task uses meanwhile
	// MemoryReservation and PidsReservation are what a node sets aside for the task if that is less than the
	// limit, and otherwise 0. A task that uses more may lose processes when its node runs short.
	MemoryReservation, PidsReservation int64
}

// Reserved returns what a node sets aside for the task.
func (r Resources) Reserved() Capacity {
	return Capacity{
		MilliCPU: r.MilliCPU,
		Memory:   cmp.Or(r.MemoryReservation, r.Memory),
		Pids:     cmp.Or(r.PidsReservation, r.Pids),
		GPUs:     r.GPUs,
	}
}

// Whole returns what a node sets aside for the task if it does not overbook. A node must be this large in any case.
func (r Resources) Whole() Capacity {
	return Capacity{MilliCPU: r.MilliCPU, Memory: r.Memory, Pids: r.Pids, GPUs: r.GPUs}
}

// Timeouts are the time limits. Zero means no limit and is allowed only for Total.
type Timeouts struct {
	Queue, Pull, Run, Total time.Duration
	// Grace is how long the program may run after its stop signal, which it gets when it reaches a limit or is
	// cancelled. Zero means DefaultGrace, and NoGrace means that the program is killed at once. The grace
	// period never extends the lease.
	Grace time.Duration
	// Paused is how long a sandbox may be paused before it ends. Zero means DefaultPaused.
	Paused time.Duration
	// Idle is how long a sandbox may be unused before it is paused or ended. Zero means that there is no limit.
	Idle time.Duration
}

// AfterStop returns how long the program may run after its stop signal. asked is the Grace
// of the request to stop it, or zero.
func (t Timeouts) AfterStop(asked time.Duration) time.Duration {
	return max(0, cmp.Or(asked, t.Grace, DefaultGrace))
}

// Placement restricts where a task runs.
type Placement struct {
	Zones       []string // empty: any
	Spread      Spread
	Constraints []Constraint // a node has to meet all of them
}

// PullPolicy says when an agent asks the registry for a task's image. Empty: only if the image
// is missing on its node.
type PullPolicy string

// The pull policies besides the default.
const (
	PullAlways PullPolicy = "always" // before every attempt
	PullNever  PullPolicy = "never"  // the image has to be on the node
)

// Isolation is what separates a program from its machine's kernel. Empty: the namespaces and
// filters of an ordinary container.
type Isolation string

// IsolationGVisor runs the program on gVisor, a kernel of its own in user space.
const IsolationGVisor Isolation = "gvisor"

// Spread is how a node is chosen within a zone.
type Spread string

// The ways to choose a node within a zone.
const (
	SpreadNodes Spread = "spread" // the node with the fewest reservations first
	BinPack     Spread = "pack"   // the fullest node with enough free capacity first
)

// Secrets are available only to the attempt's agent. They are encrypted in Spec.Secrets
// and are sent in plain text only over mutual TLS.
type Secrets struct {
	Auth     *RegistryAuth
	Env      []string // KEY=value
	Stdin    []byte   // Spec.Stdin
	Files    [][]byte // the content of each of Spec.Files; nil: the spec has it
	FilesTar []byte   // Spec.FilesTar
}

// HideInput moves the input and the content of the files from the spec to the secrets.
func (s *Spec) HideInput(to *Secrets) {
	to.Stdin, s.Stdin = s.Stdin, nil
	to.FilesTar, s.FilesTar = s.FilesTar, nil
	if len(s.Files) == 0 {
		return
	}
	s.Files, to.Files = slices.Clone(s.Files), make([][]byte, len(s.Files))
	for i := range s.Files {
		to.Files[i], s.Files[i].Content = s.Files[i].Content, nil
	}
}

// ShowInput is the inverse of HideInput.
func (s *Spec) ShowInput(from *Secrets) {
	if len(from.Stdin) > 0 {
		s.Stdin, from.Stdin = from.Stdin, nil
	}
	if len(from.FilesTar) > 0 {
		s.FilesTar, from.FilesTar = from.FilesTar, nil
	}
	if len(from.Files) != len(s.Files) {
		return // the spec has it
	}
	s.Files = slices.Clone(s.Files)
	for i := range s.Files {
		s.Files[i].Content = from.Files[i]
	}
	from.Files = nil
}

// RegistryAuth are a caller's own credentials for the image's registry.
type RegistryAuth struct {
	Username, Password, Email string
}

// Defaults and limits.
const (
	DefaultMilliCPU      = 250
	DefaultMilliCPULimit = 1000
	DefaultMemory        = 256 << 20
	DefaultV1Memory      = 1 << 30
	DefaultPids          = 256
	DefaultMaxOutput     = 64 << 20
	DefaultRetries       = 3 // for infrastructure failures; program failures have none
	DefaultBackoff       = time.Second
	DefaultRetention     = 24 * time.Hour
	MaxRetention         = 7 * 24 * time.Hour
	MaxRunRetention      = 400 * 24 * time.Hour // for the newest run of a schedule, which may be @yearly

	// An idle task waits most of the time, so it reserves about what it uses then. gVisor has many threads of its own.
	DefaultIdleMilliCPU = 10
	idlePids            = 20
	idleGVisorPids      = 100

	DefaultQueue        = 24 * time.Hour
	DefaultQueueWaiting = 60 * time.Second // v1, and v2 with ?wait
	DefaultPull         = 5 * time.Minute
	DefaultRun          = 5 * time.Minute
	DefaultGrace        = 10 * time.Second
	DefaultIdleTotal    = time.Hour // of a task with Idle
	NoGrace             = time.Duration(-1)

	// A machine may pause, as in a live migration of a cloud. With DefaultLease its tasks survive
	// a pause of 6 s: the lease counts from a heartbeat that may be 1 s older than the pause, the
	// next answer takes up to 1 s, and init ends programs 8 s after that heartbeat. If the
	// machine's clock stands still meanwhile, its deadlines come late by the pause. That uses
	// the 3 s of LeaseMargin and OuterFenceAhead, which also cover a slow kernel and clocks of
	// different speed, so such pauses should stay below 1 s.

	DefaultLease    = 10 * time.Second
	AtMostOnceLease = 5 * time.Minute
	MaxLease        = 10 * time.Minute
	// FenceAhead is how long before the end of its lease an attempt is ended by init,
	// inside its container.
	FenceAhead = 2 * time.Second
	// OuterFenceAhead is how long before the end of its lease the rest of an attempt is
	// ended from outside its container.
	OuterFenceAhead = time.Second
	Heartbeat       = time.Second

	MinMemory    = 6 << 20
	MaxPids      = 4096
	MaxOutput    = 64 << 20    // of a stream on an agent; only an object store keeps more
	MaxArgBytes  = 128<<10 - 1 // one argument or variable; the kernel refuses more
	MaxArgsBytes = 3 << 19     // 1.5 MiB, all arguments and variables together
	MaxLabels    = 32
	MaxTimeout   = 7 * 24 * time.Hour
	MaxGrace     = time.Hour
	MaxRetries   = 10 // of each kind
	MaxExitCodes = 32
	MaxBackoff   = time.Hour // of the requested backoff
	MaxPriority  = 100       // the lowest is its negation
	MaxFiles     = 64
	MaxFileMode  = 0o777
	FileMode     = 0o644 // default mode

	// A task with Exec needs at least this much, because its calls are served in its container.
	MinExecMemory = 32 << 20
	MinExecPids   = 32

	// These are the limits on the files that a task with AwaitFiles can be sent, packed and unpacked.
	MaxSentBytes   = 4 << 30
	MaxSentEntries = 1 << 20
)

// DefaultCPU returns the thousandths of a core that the task reserves unless it asks for an amount.
func (s *Spec) DefaultCPU() int64 {
	usual := int64(DefaultMilliCPU)
	if s.Idle {
		usual = DefaultIdleMilliCPU
	}
	return min(usual, cmp.Or(s.Resources.MilliCPULimit, usual))
}

// UsualLease returns the lease of a task that asks for none, once its delivery and its time limits are set.
//
// A lease is how long a task survives without the control nodes, and also how long its next attempt waits after
// the loss of a machine. The longer a task may run, the more work an outage would destroy, and the less that
// wait matters. So the lease is a thirtieth of the time that the task may run, from DefaultLease for the
// default run limit up to AtMostOnceLease.
func (s *Spec) UsualLease() time.Duration {
	if s.Delivery == AtMostOnce {
		return AtMostOnceLease
	}
	longest := min(s.Timeouts.Run, cmp.Or(s.Timeouts.Total, s.Timeouts.Run))
	return min(max((longest/(DefaultRun/DefaultLease)).Truncate(time.Second), DefaultLease), AtMostOnceLease)
}

// WithDefaults sets every field that the caller left out. waiting: the caller waits for
// the result, which shortens the queue timeout.
func (s Spec) WithDefaults(api API, waiting bool) Spec {
	r := &s.Resources
	setDefault(&r.MilliCPU, s.DefaultCPU())
	setDefault(&r.MilliCPULimit, max(DefaultMilliCPULimit, r.MilliCPU))
	setDefault(&r.Pids, DefaultPids)
	if s.OpenStdin {
		// Input that was sent to a lost attempt can't be sent again.
		setDefault(&s.Delivery, AtMostOnce)
	}
	if s.Idle {
		s.Exec, s.Delivery = true, AtMostOnce
		// The deadline, which the owner can move, ends an idle task. The run limit only bounds that.
		setDefault(&s.Timeouts.Run, MaxTimeout)
		if s.Timeouts.Idle > 0 { // the default deadline is there to end forgotten sandboxes, and would end this one in its work
			setDefault(&s.Timeouts.Total, s.Timeouts.Run)
		}
		setDefault(&s.Timeouts.Total, min(DefaultIdleTotal, s.Timeouts.Run))
		if s.PauseAtDeadline || s.PauseByDefault { // the run limit would end it without a pause
			s.Timeouts.Total = min(s.Timeouts.Total, s.Timeouts.Run)
		}
		setDefault(&s.Timeouts.Grace, NoGrace) // it has no program that needs time to end
		if s.Isolation == IsolationGVisor {
			setDefault(&r.PidsReservation, idleGVisorPids)
		}
		setDefault(&r.PidsReservation, idlePids)
	}
	setDefault(&s.MaxOutput, DefaultMaxOutput)
	setDefault(&s.Timeouts.Pull, DefaultPull)
	setDefault(&s.Timeouts.Run, DefaultRun)
	setDefault(&s.Retention, DefaultRetention)
	setDefault(&s.Delivery, AtLeastOnce)
	setDefault(&s.Placement.Spread, SpreadNodes)
	if api == V1 {
		setDefault(&r.Memory, DefaultV1Memory)
		setDefault(&s.Network, NetworkEgress)
		setDefault(&s.Timeouts.Queue, DefaultQueueWaiting)
	}
	setDefault(&r.Memory, max(DefaultMemory, r.MemoryReservation))
	if r.MemoryReservation >= r.Memory {
		r.MemoryReservation = 0
	}
	if r.PidsReservation >= r.Pids {
		r.PidsReservation = 0
	}
	setDefault(&s.Network, NetworkNone)
	if waiting {
		setDefault(&s.Timeouts.Queue, DefaultQueueWaiting)
	}
	setDefault(&s.Timeouts.Queue, DefaultQueue)
	setDefault(&s.Lease, s.UsualLease())
	if s.ProgramRetries > 0 {
		setDefault(&s.RetryBackoff, DefaultBackoff)
	}
	return s
}

func setDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

// PortPlaceholder stands for the number of the port in Spec.PortHost.
const PortPlaceholder = "${PORT}"
