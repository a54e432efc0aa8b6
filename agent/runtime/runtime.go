// Package runtime defines how the agent runs containers. Package direct implements Runtime with Docker Engine and crun
// or runc. Package fake implements Runtime in memory. Both implementations pass the tests of package runtimetest.
//
// Each implementation decides how the output and the exit status leave the container. The caller only gets the output
// through a Sink, and the exit status as an Exit.
package runtime

import (
	"cmp"
	"context"
	"errors"
	"io"
	"strings"
	"syscall"
	"time"

	"ecs/internal/task"
)

// Runtime creates containers on one container engine for one agent. Several agents can share an engine, so a Runtime
// never touches a container whose labels name another agent. All methods are safe for concurrent use and return when
// ctx ends.
type Runtime interface {
	// Probe asks the engine to describe itself. An error means that the node can't run tasks now. The error's text is
	// shown to people.
	Probe(ctx context.Context) (Engine, error)
	// Create makes the container of one attempt without starting it. Create can be called again for the same attempt,
	// and then replaces the earlier container.
	//
	// If Create knows why it failed, the error is a *Failure with the outcome StartFailed or ImageNotFound.
	// ImageNotFound means that the image was removed before Create could use it, so pulling it again may help. In that
	// case the Failure wraps ErrNoImage. Any other error comes from the engine, and the attempt then gets the outcome
	// Interrupted.
	Create(ctx context.Context, o StartRequest) (Container, error)
	// StartWarm makes and starts a warm container. The container's PID 1 waits until it is given a program to run.
	// StartWarm returns the same errors as Create.
	StartWarm(ctx context.Context, p WarmSpec) (WarmContainer, error)
	// Adopt takes over the container of an attempt that an earlier process of this agent started. The program may still
	// run or may have ended. Wait, Kill and Remove can then be used as after Start.
	//
	// Adopt returns ErrGone if there is no such container, or if the program was never started. If the agent's stored
	// record of the container is damaged or missing, Adopt removes the container and also returns ErrGone.
	Adopt(ctx context.Context, a Adoption) (Container, error)
	// Reap removes this agent's containers, running or not. It spares a container if keep() returns true for the
	// container's attempt. Reap returns how many containers it removed.
	//
	// keep() is not called for a warm container that has no attempt yet. Such a container stays if this agent process
	// made it, and is removed if an earlier process did.
	//
	// The first call after an agent restart has to be quick. The agent's startup may wait for it, and no leases are
	// renewed meanwhile. If there are many containers to remove, that call may just kill them and leave their removal
	// to the next call.
	//
	// Create may be called for an attempt while Reap removes the attempt's earlier container. Reap then leaves the new
	// container alone.
	//
	// The error is a Stuck if all else has succeeded, but some killed containers have not ended.
	Reap(ctx context.Context, keep func(task.AttemptID) bool) (int, error)
}

// Engine describes a container engine.
type Engine struct {
	// Description is a text for people, such as "Docker 20.10.24, API 1.41, cgroup v1".
	Description string
	Version     string
	APIVersion  string
	// MilliCPU and Memory are the machine's total CPU in thousandths of a core and its total memory in bytes.
	MilliCPU int64
	Memory   int64
	// Dir is the directory in which the engine stores images, containers and volumes. It is empty if it is unknown.
	Dir string
	// Layers is the directory under which the containers' writable layers are stored, if that is outside Dir. An
	// example is /var/lib/containerd, when Docker uses containerd's image store. Otherwise Layers is empty.
	Layers string
	// NoDiskLimit is true if the agent runs tasks but cannot enforce their disk limits, because it cannot read Dir or Layers.
	NoDiskLimit bool
	// Unfit, if set, is the reason why the node should take no tasks although the engine works.
	Unfit string
	// Egress is true if tasks can use NetworkEgress. That mode allows outgoing connections, except to the cluster's own
	// machines.
	Egress bool
	// EgressWhy is the reason why Egress is false.
	EgressWhy string
	// Hosts is true if tasks can have network access that is limited to an allowlist of hosts (NetworkHosts).
	Hosts bool
	// HostsWhy is the reason why Hosts is false.
	HostsWhy string
	// Headers is true if the agent can add headers to the HTTP requests of tasks. A task that uses this feature has
	// Spec.Authority set.
	Headers bool
	// GVisor is true if tasks can use IsolationGVisor.
	GVisor bool
	// GVisorWhy is the reason why GVisor is false although the engine has gVisor.
	GVisorWhy string
	// Setuid is true if tasks with the default isolation can set Spec.AllowSetuid.
	Setuid bool
	// GVisorSetuid is true if tasks with IsolationGVisor can set Spec.AllowSetuid.
	GVisorSetuid bool
	// Exec is true if tasks can set Spec.Exec, which lets their owners run further commands in the container.
	Exec bool
	// Saves is true if the files of a container can be saved as an image.
	Saves bool
	// KeepsHoles is true if sparse files stay sparse when the node unpacks a stored image. It is true only if they stay
	// sparse in all containers, whether the engine starts them or not.
	KeepsHoles bool
	// PullsImages is true if the agent leaves downloads from registries to the engine. That is necessary if only the
	// engine knows the password for its HTTP proxy (see PullSettings.OnlyEngineReaches).
	PullsImages bool
	// Direct names the OCI runtime that starts containers without the engine. It is empty if the engine starts them.
	Direct string
	// DirectWhy explains why Direct is empty. It is set if the agent is configured to start containers without the
	// engine, but cannot do so.
	DirectWhy string
	// DirectEgressWhy explains why tasks with outgoing network access (NetworkEgress) still need the engine to start
	// their containers. It is set only if the agent starts other containers without the engine.
	DirectEgressWhy string
	// GPUs are those that tasks can get. The slice must not be changed.
	GPUs []GPU
	// GPUsWhy is the reason why GPUs lacks some or all of those that the machine seems to have.
	GPUsWhy string
	// MaxContainers is how many containers the machine can hold, including warm containers. Zero means no limit.
	MaxContainers int
}

// StartRequest is the input of Create.
type StartRequest struct {
	AttemptID task.AttemptID
	CID       string
	Owner     string // Owner is the task's owner.
	Spec      task.Spec
	SecretEnv []string
	// Headers holds the headers that the agent adds to the task's HTTP requests. It is set only if the task has a
	// certificate authority (Spec.Authority), which the agent needs to intercept HTTPS requests.
	Headers *task.Headers
	// Identity holds the files that the container gets in /.ecs/identity. It may be empty.
	Identity task.IdentityFiles
	// GPUs has the IDs of the Spec.Resources.GPUs GPUs that the caller has chosen. A warm container cannot have any.
	GPUs   []string
	Image  Image
	Output Sink
	// Tar is the path of a tar archive, or empty. Start unpacks the archive in the container before it starts the
	// program. The caller removes the archive once Start has returned.
	Tar string
	// Deadline returns the time at which the attempt's lease currently ends, on the clock CLOCK_BOOTTIME. Deadline is
	// called right before the program starts. From then on, Container.Renew extends the lease.
	Deadline func() time.Duration
	// CheckStart is the caller's last chance to prevent the start. Container.Start calls it synchronously, right before
	// the program starts. If CheckStart returns an error, the program does not start and Start returns that error.
	// CheckStart may be called twice, because a failed start in a warm container is repeated in a new container. A nil
	// CheckStart permits the start.
	CheckStart func() error
}

// Adoption is the input of Adopt.
type Adoption struct {
	AttemptID task.AttemptID
	Owner     string
	Spec      task.Spec
	// Deadline returns the time at which the attempt's lease currently ends, on the clock CLOCK_BOOTTIME.
	Deadline func() time.Duration
	// Output receives the program's standard output and standard error, starting at the offsets below.
	//
	// If a disk was full, the first bytes after those offsets may be lost. The later bytes are still delivered. A
	// writer that implements Skipper is told how many bytes are missing.
	Output Sink
	// Stdout and Stderr are the byte offsets at which the two streams resume. An earlier agent process has already
	// stored or discarded the bytes before these offsets.
	Stdout, Stderr int64
}

// ErrGone is returned by Adopt when there is no container to adopt.
var ErrGone = errors.New("the attempt has no container on this engine")

// Image is an image that is present on the node and that the task may use.
type Image struct {
	// ID is the image's full ID ("sha256:..."). It names an image of the engine, or an image that the agent has
	// unpacked itself. Create runs the image by this ID.
	ID string
	// Digest is the manifest digest from the registry. It equals ID for a local image, which is one that the engine
	// already had under the requested tag.
	Digest string
	// Local is zero unless the image is local. It then lets the other items of a batch find the same image.
	Local task.ImagePin
	// Offline is true if the node uses its cached copy of the image while the registry or object store that the image
	// comes from is unreachable. It is always false for a task's first attempt.
	//
	// The leader needs to know this. Normally, if a task fails to start on one node and then starts on another, the
	// leader concludes that the first node is faulty. Offline tells the leader that the outage may have caused that
	// failure.
	Offline bool
}

// Pin returns what identifies the image on every node.
func (i Image) Pin() task.ImagePin { return cmp.Or(i.Local, task.ImagePin{Digest: i.Digest}) }

// UnreadableImage is the error for an image that the engine lists although some of the image's files are missing.
type UnreadableImage struct {
	Ref string // Ref is the image name that was passed to ImageStore.Inspect.
	Err error
}

// Error implements error.
func (e *UnreadableImage) Error() string { return e.Err.Error() }

// Sink receives the program's output. A Write blocks only if a client is streaming the output and has fallen behind,
// and then only for a limited time. If a writer runs out of storage, it does not fail, but drops the bytes and counts
// them. Each writer is used by one goroutine.
//
// Output must survive a restart of the agent. For each of the two streams, the length decides who ensures that:
//
//   - Up to 8 KiB (task.HeadBytes), the Sink may hold the stream only in memory. The container runtime must
//     therefore keep its own copy until Container.Kill or Container.Remove.
//   - Once the stream is longer, the bytes of all completed Writes are on disk, unless the disk has refused
//     them. The runtime need not keep those bytes.
//
// When a restarted agent takes over a container, it tells the runtime at which offsets the streams resume
// (Adoption.Stdout and Adoption.Stderr). The runtime may drop the bytes before those offsets.
type Sink struct{ Stdout, Stderr io.Writer }

// Skipper is an optional interface for the writers of a Sink. The runtime calls Skip to report that the given number of
// output bytes were lost at this point of the stream. Skip is called between two Writes, by the goroutine that writes.
type Skipper interface{ Skip(bytes int64) }

// Container is the container of one attempt. Its methods may be called from different
// goroutines.
type Container interface {
	// Start calls StartRequest.CheckStart and starts the program. It returns when the program runs or has already
	// ended. A *Failure (StartFailed) means that the task itself prevents the start, for example because its command or
	// its user does not exist.
	Start(ctx context.Context) error
	// Wait blocks until the program has ended and all its output is in the Sink. Wait is called once, after Start has
	// returned nil. When Wait returns without an error, no process of the container is left. A *Failure (StartFailed)
	// means that the program was never executed, and that this became known only after Start had returned. Any other
	// error means that it is unknown how the program ended.
	//
	// The container keeps the exit status and its remaining output until Remove. If the agent is killed before it has
	// stored the exit status, the process that adopts the container gets the same exit status.
	Wait(ctx context.Context) (Exit, error)
	// Kill ends every process of the container. It is idempotent. A nil error means that
	// no process is left and none will start: a container that was not started yet can't
	// be started any more.
	Kill(ctx context.Context) error
	// Renew extends the attempt's lease. Its argument is the new expiry time, on the clock CLOCK_BOOTTIME.
	//
	// Two other processes enforce the lease, even if the agent is down. Both learn the new expiry time within a second.
	//
	//   - ecs-init ends the program 2 s before the lease expires (task.FenceAhead).
	//   - The fence kills the whole container 1 s before the lease expires (task.OuterFenceAhead).
	//
	// Renew never blocks, and may be called during Start. It does nothing unless the new time is later than the current
	// expiry time.
	Renew(end time.Duration)
	// Input writes p to the program's standard input, and then closes the input if eof is set. Input blocks while the
	// program does not read. It returns ErrNoInput if the task did not ask for an open standard input.
	Input(ctx context.Context, p []byte, eof bool) error
	// Resize sets the terminal's size. It does nothing without a terminal.
	Resize(ctx context.Context, rows, cols uint16) error
	// Stop sends the program its stop signal. That is the signal in the task's spec. If the spec has none, it is the
	// image's STOPSIGNAL, or SIGTERM if the image has none either.
	Stop(ctx context.Context) error
	// Signal sends the program a signal.
	Signal(ctx context.Context, signal syscall.Signal) error
	// Written returns how much disk space the running program's files occupy on the node. The result includes volumes,
	// and deleted files that the program still has open. The call can be slow, because it scans all directories that
	// the program has changed. After an error, it returns the error together with what it has counted so far.
	Written(ctx context.Context) (Written, error)
	// Stats returns the container's current resource usage. It is called after Start has returned nil, or after Adopt.
	// A value that Stats can't determine before ctx ends is 0.
	Stats(ctx context.Context) Stats
	// CopyOut returns a tar archive of the file or directory at path, which must be absolute and clean. CopyOut is
	// called after Wait or Kill. The names in the archive begin with the path's last element. Symbolic links within the
	// path are followed inside the container, but a link in the last element is not followed. ErrNoPath means that
	// there is nothing at the path, or that the path leads through a loop of links.
	//
	// The caller closes the reader. Reads fail once ctx has ended. An open reader may block Remove, but only until the
	// ctx of CopyOut ends.
	CopyOut(ctx context.Context, path string) (io.ReadCloser, error)
	// Remove removes the container whether or not it is running. It also removes the container's volumes and everything
	// else that was made for the container. It is idempotent.
	Remove(ctx context.Context) error
}

// Written is the disk space and the number of inodes that files occupy.
type Written struct{ Bytes, Inodes int64 }

// LayerSizer is implemented by containers that can measure their disk usage even after their program has exited.
type LayerSizer interface {
	// LayerSize returns the disk space that the container's writable layer occupies, without its volumes. The number of
	// inodes is 0 if it is unknown. After an error, LayerSize returns the error together with what it has counted so
	// far.
	LayerSize(ctx context.Context) (Written, error)
}

// Layered is implemented by containers that can tell in which directories of this machine their image is unpacked.
type Layered interface {
	// ImageDirs returns the directories of the image's layers, or nil if they are unknown. It is called after Start has
	// returned.
	ImageDirs(ctx context.Context) []string
}

// Tunneler is implemented by containers that can run commands besides the task's program, like `docker exec`. All
// containers of a runtime implement it if the runtime reports Engine.Exec as true.
type Tunneler interface {
	// Tunnel opens a stream for one call to ecs-helper, the process that runs further commands inside the container
	// (see package sandbox). Tunnel is called after Start has returned nil, or after Adopt.
	//
	// If the helper is not connected to the agent, Tunnel waits for it. The wait stops when the program exits or ctx
	// ends. After Adopt, the wait is also limited to 5 seconds. The container may then come from an earlier ECS
	// release, in which the program can keep running after the helper has died. A sandbox (Spec.Idle) has no such
	// limit, because it always ends when its helper does.
	//
	// Closing the stream interrupts its pending reads and writes. If Tunnel fails, it returns ErrNoHelper, ErrEnded,
	// ErrTooManyCalls, ErrPaused, ctx's error or the error of a broken connection.
	Tunnel(ctx context.Context) (io.ReadWriteCloser, error)
}

// Tunneler.Tunnel returns these errors.
var (
	ErrNoHelper     = errors.New("the process that runs commands in the task's container does not respond: a program of the task may have killed it")
	ErrEnded        = errors.New("the task's program has ended")
	ErrPaused       = errors.New("the task is paused while its files are saved")
	ErrTooManyCalls = errors.New("too many calls into the task's container are in progress")
)

// Local is implemented by containers whose processes run on this machine.
type Local interface{ Tenant() Tenant }

// Tenant lets the agent limit or kill a container's processes when the node is low on memory or has too many processes.
// It is used by the package agent/pressure. A Tenant may be used once Container.Start has succeeded, or once a
// restarted agent has taken the container over with Adopt.
type Tenant interface {
	Tunneler
	// Cgroup returns the container's cgroup directory, which can be passed to the functions of package cgroup. It
	// returns "" if the directory is unknown.
	Cgroup() string
	// Warn records that processes of the container are about to be killed. Its argument is a sentence that explains the
	// reason to the task's owner. The sentence appears in Exit.Shortage, and in the results of the commands that are
	// running in the container.
	Warn(why string) error
	// WasWarned reports whether this process or an earlier agent process has called Warn.
	WasWarned() bool
	// LimitPids lowers the container's limit on processes and threads to the given number. PID 1 and its threads count
	// against the limit. LimitPids(0) restores the original limit.
	LimitPids(most int64) error
	// Evict begins to kill all processes, including PID 1, which frees all of the container's memory.
	Evict()
}

// Stats describes a running container. After the container's removal, only ID is set.
type Stats struct {
	// ID identifies the container. It is also part of the name of the container's cgroup directory.
	ID string
	// PID is the ID that the container's first process has on the host. With gVisor, it is the ID of gVisor's sandbox
	// process.
	PID int
	// CPU is the processor time used since the program's start.
	CPU time.Duration
	// Memory is the memory in use, in bytes, as `docker stats` counts it.
	Memory int64
}

// Exit is how a program ended.
type Exit struct {
	Code int
	// Signal names the signal that ended the program, such as "SIGKILL". It is empty if no such signal is known.
	Signal string
	// OOMKilled means that the kernel killed the program for lack of memory.
	OOMKilled bool
	// Shortage is set if processes of the container were killed because the node ran short of a resource. The text
	// explains the shortage. If Code is the exit code for SIGKILL, the program itself was among those processes.
	// Otherwise it may have survived.
	Shortage string
	// Interrupted is set if something other than the agent killed or removed the container, or if the engine went away.
	// The text says what happened.
	Interrupted string
	// RunLimit means that the program was ended because it ran longer than Timeouts.Run. The program first got its stop
	// signal, and was killed if it still ran after the grace period (Timeouts.AfterStop).
	RunLimit bool
	// LeaseExpired means that the program was ended because the attempt's lease was not renewed in time.
	LeaseExpired bool
	// Repeatable means that this Exit survives an agent restart. Until the container is removed, a restarted agent that
	// adopts it gets the same Exit from Wait. Only Usage may differ.
	Repeatable bool
	// ArgsDropped means that the task's command was ignored. Docker passes the command as arguments to the image's
	// ENTRYPOINT, but an ENTRYPOINT in shell form (a string instead of a list) discards its arguments.
	ArgsDropped bool
	// User is the program's user, as named by the task or the image. It is empty if neither names a user, or if the
	// runtime no longer knows the name, as after Adopt.
	User string
	// Usage is the resource usage of the program and its children. It is zero if it is unknown.
	Usage     task.Usage
	StartedAt time.Time
	// Run is how long the program ran.
	Run time.Duration
	// Output is how long it took, after the program had ended, to receive the rest of its output.
	Output time.Duration
}

// Failure is an error that determines the outcome of the attempt.
type Failure struct {
	Outcome task.Outcome
	Reason  string // Reason explains the failure to the caller in one sentence.
	Err     error  // Err is the error from the engine or the registry, or nil.
	Cause   Cause
	// Blame is set if the failure seems to lie with a registry or the object store rather than with this node. It is
	// task.BlameSource if that service is failing, throttling or unreachable. It is task.BlameAddress if the image's
	// host has a private IP address at which this node has never seen a registry respond. It is also set if the
	// node lacks a data set or free GPUs at present.
	Blame task.Blame
}

// Cause says what may be to blame for a Failure: the node, the image or the task.
type Cause int

// These are the values of Cause.
const (
	// CauseUnknown means that the fault may lie with the node, the image or the task.
	CauseUnknown Cause = iota
	// InTaskOrImage means that the task or its image is at fault. Unless this node's copy of the image is damaged, the
	// attempt would fail in the same way on every other node.
	InTaskOrImage
	// InTask means that the task alone is at fault.
	InTask
)

// NotStarted is an error that Container.Start may return. It guarantees that the program has not started and never
// will, even if CheckStart has permitted the start.
type NotStarted struct{ Err error }

// Error returns the text of the cause.
func (n NotStarted) Error() string { return n.Err.Error() }

// Unwrap returns the cause.
func (n NotStarted) Unwrap() error { return n.Err }

// Error returns f.Reason, followed by the text of f.Err if there is one.
func (f *Failure) Error() string {
	if f.Err == nil {
		return f.Reason
	}
	return f.Reason + ": " + f.Err.Error()
}

// maxReason is the maximum length of a reason in bytes.
const maxReason = 1 << 10

// Reason shortens the text of an explanation to maxReason bytes, without splitting a UTF-8 character. It appends "..."
// to a shortened text.
func Reason(text string) string {
	if len(text) > maxReason {
		text = strings.ToValidUTF8(text[:maxReason], "") + "..."
	}
	return text
}

// Unwrap returns f.Err.
func (f *Failure) Unwrap() error { return f.Err }

// ErrNoInput means that the program's standard input is not open.
var ErrNoInput = errors.New("the program's standard input is closed or was not asked for")

// ErrNoPath is returned by CopyOut if there is nothing at the path.
var ErrNoPath = errors.New("there is nothing at that path")
