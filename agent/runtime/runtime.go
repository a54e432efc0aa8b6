// Package runtime defines how the agent runs containers. Package direct implements Runtime with Docker Engine and crun
// or runc. Package fake implements Runtime in memory. Both implementations pass the tests of package runtimetest.
//
// Each implementation decides how the output and the exit status leave the container. The runner sees only a Sink and
// an Exit.
package runtime

import (
	"context"
	"errors"
	"io"
	"net/netip"
	"strings"
	"syscall"
	"time"

	"ecs/internal/task"
)

// Runtime makes containers on one engine for one agent. It never touches a container with
// another agent's labels. All methods are safe for concurrent use and return when ctx
// ends.
type Runtime interface {
	// Probe asks the engine to describe itself. An error means that the node can't run tasks now. The error's text is
	// shown to people.
	Probe(ctx context.Context) (Engine, error)
	// Create makes the container of one attempt without starting it. Create can be called again for the same attempt,
	// and then replaces the earlier container.
	//
	// If the attempt's outcome is known, the error is a *Failure with StartFailed or ImageNotFound. ImageNotFound comes
	// with ErrNoImage and means that the image was removed meanwhile, so pulling it again may help. Any other error
	// comes from the engine and counts as Interrupted.
	Create(ctx context.Context, o StartRequest) (Container, error)
	// StartWarm makes and starts a warm container. A warm container has no attempt yet, and its init (PID 1) waits for
	// a start request. StartWarm returns the same errors as Create.
	StartWarm(ctx context.Context, p WarmSpec) (WarmContainer, error)
	// Adopt takes over the container of an attempt that an earlier process of this agent started. The program may still
	// run or may have ended. Wait, Kill and Remove can then be used as after Start.
	//
	// Adopt returns ErrGone if there is no such container, or if the program was never started. If the container's
	// record is damaged or missing, Adopt removes the container and also returns ErrGone.
	Adopt(ctx context.Context, a Adoption) (Container, error)
	// Reap removes this agent's containers, running or not, unless keep returns true for their attempt. It returns how
	// many containers it removed.
	//
	// A warm container that was bound to an attempt belongs to that attempt. An unbound warm container is kept until
	// Remove if this process made it, and is removed if an earlier process made it.
	//
	// If there are many containers to remove, the first Reap of a process may only kill them and leave their removal to
	// the next Reap. Create may be called for an attempt while Reap removes the attempt's earlier container. Reap then
	// spares the new container.
	Reap(ctx context.Context, keep func(task.AttemptID) bool) (int, error)
}

// Engine describes a container engine.
type Engine struct {
	// Description is a text for people, such as "Docker 20.10.24, API 1.41, cgroup v1".
	Description string
	Version     string
	APIVersion  string
	// MilliCPU and Memory are the totals of the machine.
	MilliCPU int64
	Memory   int64
	// Dir is the directory in which the engine stores images, containers and volumes. It is empty if it is unknown.
	Dir string
	// Layers is the directory that holds the containers' own files. It is empty if those files are in Dir.
	Layers string
	// Unfit, if set, is the reason why the node should take no tasks although the engine works.
	Unfit string
	// Egress is true if tasks can use NetworkEgress, with access to the cluster's own machines blocked.
	Egress bool
	// EgressWhy is the reason why Egress is false.
	EgressWhy string
	// Hosts is true if tasks can use NetworkHosts.
	Hosts bool
	// HostsWhy is the reason why Hosts is false.
	HostsWhy string
	// Headers is true if tasks can set Spec.Authority, which lets the agent add headers to their requests.
	Headers bool
	// GVisor is true if tasks can use IsolationGVisor.
	GVisor bool
	// GVisorWhy is the reason why GVisor is false although the engine has gVisor.
	GVisorWhy string
	// Setuid is true if tasks with the default isolation can set Spec.AllowSetuid.
	Setuid bool
	// GVisorSetuid is true if tasks with IsolationGVisor can set Spec.AllowSetuid.
	GVisorSetuid bool
	// Exec is true if tasks can set Spec.Exec.
	Exec bool
	// Saves is true if the files of containers can be saved.
	Saves bool
	// Direct names the OCI runtime that starts containers without the engine. It is empty if the engine starts them.
	Direct string
	// DirectWhy is the reason why Direct is empty although the agent is configured to start containers directly.
	DirectWhy string
	// DirectEgressWhy is the reason why the engine still starts the tasks with NetworkEgress although Direct is set.
	DirectEgressWhy string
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
	Headers   *task.Headers // Headers is set if the spec has an Authority.
	Image     Image
	Output    Sink
	// Tar is the path of a tar archive, or empty. Start unpacks the archive in the container before it starts the
	// program. The caller removes the archive once Start has returned.
	Tar string
	// Deadline returns the current end of the attempt's lease, on the clock CLOCK_BOOTTIME. Deadline is called right
	// before the program starts. From then on, Container.Renew extends the lease.
	Deadline func() time.Duration
	// CheckStart is called by the goroutine of Start after all waiting, right before the program starts. If CheckStart
	// returns an error, the program does not start and Start returns that error. CheckStart may be called twice. A nil
	// CheckStart permits the start.
	CheckStart func() error
}

// Adoption is the input of Adopt.
type Adoption struct {
	AttemptID task.AttemptID
	Owner     string
	Spec      task.Spec
	// Deadline returns the current end of the attempt's lease, like StartRequest.Deadline.
	Deadline func() time.Duration
	// Output receives the rest of the two streams, beginning at the offsets Stdout and Stderr. Each offset is the
	// number of bytes that an earlier process has stored or dropped.
	//
	// The container may no longer hold the first bytes after an offset, because a disk was full. Those bytes are lost,
	// and the later bytes are still delivered. A writer that implements Skipper is told how many bytes are missing.
	Output         Sink
	Stdout, Stderr int64
}

// ErrGone is returned by Adopt when there is no container to adopt.
var ErrGone = errors.New("the attempt has no container on this engine")

// Image is an image that is present on the node and that the task may use.
type Image struct {
	// ID is the image's full ID ("sha256:...") in the engine or in package unpackstore. Create runs the image by this
	// ID.
	ID string
	// Digest is the manifest digest from the registry. For a local image it equals ID.
	Digest string
	// Offline means that the node uses its own copy of the image while the image's source does not respond. The node
	// checks for this only from a task's second attempt on.
	Offline bool
}

// UnreadableImage is the error of an engine that lists an image but has lost files of it.
type UnreadableImage struct {
	Ref string // Ref is the image reference as the caller gave it.
	Err error
}

// Error implements error.
func (e *UnreadableImage) Error() string { return e.Err.Error() }

// Sink receives the program's output. Its writers block only while an attached reader is behind, and only for a limited
// time. A full writer does not fail: it drops the bytes and counts them. Each writer is used by one goroutine.
//
// Once more than task.HeadBytes of a stream have been written, all bytes of completed Writes are on disk (if the disk
// accepts them), so the runtime need not keep them. Before that point, the runtime must keep the stream's bytes until
// Kill or Remove, so that a later process can adopt the container. The runtime may drop only the bytes that an Adopt
// has reported as stored.
type Sink struct{ Stdout, Stderr io.Writer }

// Skipper is implemented by a Sink's writer that wants to know about lost bytes. Skip is
// called between two Writes, by the goroutine that writes.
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
	// means that the program was never executed, which Start could not know yet. Any other error means that it is
	// unknown how the program ended.
	//
	// The container keeps the exit status and its remaining output until Remove. If the agent is killed before it has
	// stored the exit status, the process that adopts the container gets the same exit status.
	Wait(ctx context.Context) (Exit, error)
	// Kill ends every process of the container. It is idempotent. A nil error means that
	// no process is left and none will start: a container that was not started yet can't
	// be started any more.
	Kill(ctx context.Context) error
	// Renew moves the end of the lease, which is a time on the clock CLOCK_BOOTTIME. Init ends the program
	// task.FenceAhead before the lease ends. The fence ends the container task.OuterFenceAhead before the lease ends.
	// Both work without the agent, and both learn the new end within a second.
	//
	// Renew never blocks, and may be called during Start. It ignores an end that is not later than the current end.
	Renew(end time.Duration)
	// Input writes p to the program's standard input and closes it if eof is set. It
	// blocks while the program does not read. It returns ErrNoInput if the start request did not
	// ask for an open standard input.
	Input(ctx context.Context, p []byte, eof bool) error
	// Resize sets the terminal's size. It does nothing without a terminal.
	Resize(ctx context.Context, rows, cols uint16) error
	// Stop sends the program its stop signal. The signal comes from the spec, or else from the image, and defaults to
	// SIGTERM.
	Stop(ctx context.Context) error
	// Signal sends the program a signal.
	Signal(ctx context.Context, signal syscall.Signal) error
	// Written returns how much disk space the running program occupies on the node. The count includes volumes, and
	// deleted files that the program still has open. Written reads all directories that the program has changed. After
	// an error, it returns the error together with what it has counted so far.
	Written(ctx context.Context) (Written, error)
	// Stats returns the container's current resource usage. It is called after Start has returned nil, or after Adopt.
	// A value that Stats can't determine before ctx ends is 0.
	Stats(ctx context.Context) Stats
	// CopyOut returns a tar archive of the file or directory at path, which must be absolute and clean. CopyOut is
	// called after Wait or Kill. The names in the archive begin with the path's last element. Symbolic links within the
	// path are followed inside the container, but a link in the last element is not followed. ErrNoPath means that
	// there is nothing at the path, or that the path leads through a loop of links.
	//
	// The caller closes the reader. Reads fail once ctx has ended. Remove may wait for an open reader until ctx ends.
	CopyOut(ctx context.Context, path string) (io.ReadCloser, error)
	// Remove removes the container in any state, with its volumes and everything made for
	// it. It is idempotent.
	Remove(ctx context.Context) error
}

// Written is the disk space and the number of inodes that files occupy.
type Written struct{ Bytes, Inodes int64 }

// LayerSizer is implemented by containers whose files can still be counted after their program has exited.
type LayerSizer interface {
	// LayerSize returns what the container's writable layer occupies, without its volumes. The number of inodes may be
	// missing. With an error, LayerSize returns what it has found until then.
	LayerSize(ctx context.Context) (Written, error)
}

// Layered is implemented by containers whose image may be unpacked in directories of this machine.
type Layered interface {
	// ImageDirs returns the directories of the image's layers, or nil. It is called after Start has returned.
	ImageDirs(ctx context.Context) []string
}

// Tunneler is implemented by the containers of a runtime that reports Engine.Exec.
type Tunneler interface {
	// Tunnel opens a stream for one call to the container's helper process (see package sandbox). Tunnel is called
	// after Start has returned nil, or after Adopt. It waits a few seconds for a helper that is about to connect. If
	// the task has Spec.Idle, Tunnel waits for the helper until ctx ends.
	//
	// Closing the stream ends its reads and writes. Tunnel returns ErrNoHelper, ErrEnded, ErrTooManyCalls, ErrPaused or
	// the error of a broken connection.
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

// Tenant is the view of a container that package pressure uses when the node runs short of memory or processes. A
// Tenant may be used after Start has returned nil, or after Adopt.
type Tenant interface {
	Tunneler
	// Cgroup returns the container's cgroup directory as package cgroup expects it, or "" if the directory is unknown.
	Cgroup() string
	// Tell stores a sentence that explains why processes are about to be killed. Commands that are running in the
	// container report the sentence, and so does Exit.Shortage.
	Tell(why string) error
	// WasTold reports whether this process or an earlier agent process has called Tell.
	WasTold() bool
	// HoldPids lowers the container's limit on processes and threads to most. PID 1 and its threads count against the
	// limit. HoldPids(0) restores the original limit.
	HoldPids(most int64) error
	// Evict begins to kill all processes, including PID 1, which frees all of the container's memory.
	Evict()
}

// Stats describes a running container. After the container's removal, only ID is set.
type Stats struct {
	// ID identifies the container. The last element of the container's cgroup path contains the ID.
	ID string
	// PID is the process ID on the host of the container's init, or of gVisor's sandbox process.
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
	// Shortage is set if processes were killed because the node ran short of a resource, and explains the shortage. If
	// Code is the exit code for SIGKILL, the program itself was among the killed processes.
	Shortage string
	// Interrupted is set if something other than the agent killed or removed the container, or if the engine went away.
	// The text says what happened.
	Interrupted string
	// RunLimit means that the program was ended because it reached its run limit. The program got its stop signal at
	// the limit, and was killed if it still ran Timeouts.AfterStop later.
	RunLimit bool
	// Lapsed means that the program was ended because its lease was over.
	Lapsed bool
	// Repeatable means that the container reports the same exit to every process that adopts it,
	// until it is removed. Only the usage may differ.
	Repeatable bool
	// ArgsDropped means that the image's ENTRYPOINT has the shell form, which does not pass on the task's command.
	ArgsDropped bool
	// User is the program's user, as named by the task or the image. It is empty if neither names a user, or if the
	// user is unknown.
	User string
	// Usage covers the program and its children. It is zero if it is unknown.
	Usage     task.Usage
	StartedAt time.Time
	// Run is how long the program ran.
	Run time.Duration
	// Output is the time from the program's end until its output was complete.
	Output time.Duration
}

// Failure is an error that determines the outcome of the attempt.
type Failure struct {
	Outcome task.Outcome
	Reason  string // Reason explains the failure to the caller in one sentence.
	Err     error  // Err is the error from the engine or the registry, or nil.
	Cause   Cause
}

// Cause says where the cause of a Failure can lie.
type Cause int

// These are the values of Cause. With Anywhere the node may be at fault. With InTask only the task can be at fault.
const (
	Anywhere Cause = iota
	// InTaskOrImage means that every node with an intact copy of the image would fail in the same way.
	InTaskOrImage
	InTask
)

// NotStarted is an error of Start. It guarantees that the program has not started and never will, even if CheckStart
// has permitted the start.
type NotStarted struct{ Err error }

// Error returns the text of the cause.
func (n NotStarted) Error() string { return n.Err.Error() }

// Unwrap returns the cause.
func (n NotStarted) Unwrap() error { return n.Err }

// Error returns the reason and the cause.
func (f *Failure) Error() string {
	if f.Err == nil {
		return f.Reason
	}
	return f.Reason + ": " + f.Err.Error()
}

// maxReason is the maximum length of a reason in bytes.
const maxReason = 1 << 10

// Reason shortens a reason to maxReason bytes, without cutting a character.
func Reason(text string) string {
	if len(text) > maxReason {
		text = strings.ToValidUTF8(text[:maxReason], "") + "..."
	}
	return text
}

// Unwrap returns the cause.
func (f *Failure) Unwrap() error { return f.Err }

// ErrNoInput means that the program's standard input is not open.
var ErrNoInput = errors.New("the program's standard input is closed or was not asked for")

// ErrNoPath is returned by CopyOut if there is nothing at the path.
var ErrNoPath = errors.New("there is nothing at that path")

// ErrNoImage is returned by ImageStore.Inspect for an image that is not on the engine.
var ErrNoImage = errors.New("no such image on this engine")

// ErrImageInUse is returned by ImageStore.Remove for an image that a container uses.
var ErrImageInUse = errors.New("a container uses the image")

// ImageStore is the engine's image store. Package images decides which images to pull and
// which tasks may use them.
type ImageStore interface {
	// Inspect finds an image by its canonical reference, never by its ID. It returns ErrNoImage if there is no such
	// image, and may return an *UnreadableImage.
	Inspect(ctx context.Context, ref string) (StoredImage, error)
	// Pull fetches repository@digest with the task's own credentials, and gives up when ctx ends. It creates no tag.
	// Pull calls progress whenever bytes have arrived. arrived is the number of bytes so far, and size is the total
	// size of the layers whose download has begun. If the attempt's outcome is known, the error is a *Failure.
	Pull(ctx context.Context, ref string, auth *task.RegistryAuth, progress func(arrived, size int64)) error
	// PullSettings returns the engine's current settings for pulls.
	PullSettings(ctx context.Context) (PullSettings, error)
	// List returns every tagged reference on the engine.
	List(ctx context.Context) ([]string, error)
	// Holds reports whether the engine has any image under a reference of the form repository@digest. The repository's
	// name must be canonical.
	Holds(ctx context.Context, repository string) (bool, error)
	// Remove removes a reference, which is repository@digest or a tag. It returns ErrNoImage if the engine does not
	// have the reference, and ErrImageInUse if a container uses the image.
	Remove(ctx context.Context, ref string) error
}

// PullSettings say which registries an engine trusts, and which images it can unpack.
type PullSettings struct {
	Version string // Version is the engine's version.
	NoZstd  bool   // NoZstd means that the engine can't unpack layers that are compressed with zstd.
	// Insecure ("host" or "host:port") and InsecureNetworks are the registries that need
	// neither a valid certificate nor TLS.
	Insecure         []string
	InsecureNetworks []netip.Prefix
	// CertsDir contains one subdirectory for each registry that needs its own certificates. CertsDir is empty if the
	// engine has no such directory.
	CertsDir string
	Mirrors  []string // Mirrors are the URLs that the engine tries before Docker Hub.
	// These are the engine's proxy settings, in the format of the usual environment variables. The engine replaces the
	// credentials in them by "xxxxx".
	HTTPProxy, HTTPSProxy, NoProxy string
}

// StoredImage is an image in the engine's store.
type StoredImage struct {
	ID       string
	Platform string // Platform has the form "linux/amd64".
	Bytes    int64  // Bytes is the size on disk, including layers that are shared with other images.
	Tagged   bool   // Tagged is true if the image has at least one tag.
}
