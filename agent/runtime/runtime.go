// Package runtime defines how the agent runs containers. Package direct implements it with
// Docker Engine and crun or runc, and package fake in memory. Both pass the tests of runtimetest.
//
// How output and the exit status leave the container is up to the implementation: the
// runner only sees a Sink and an Exit.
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
	// Probe asks the engine to describe itself. An error means that the node can't run
	// tasks now; its text is shown to people.
	Probe(ctx context.Context) (Engine, error)
	// Create makes the container of one attempt without starting it. It can be repeated:
	// a container that an earlier Create made for the same attempt is replaced. Errors are
	// *Failure where the outcome is known: StartFailed, or ImageNotFound with ErrNoImage
	// when the image was removed meanwhile (pulling it again may help). Any other error
	// is the engine's and counts as Interrupted.
	Create(ctx context.Context, o StartRequest) (Container, error)
	// StartWarm makes and starts a warm container: it has no attempt yet, and its init
	// waits for a start request. Its errors are those of Create.
	StartWarm(ctx context.Context, p WarmSpec) (WarmContainer, error)
	// Adopt takes over the container of an attempt that an earlier process of this agent
	// started, whether its program still runs or has ended. Wait, Kill and Remove can
	// then be used as after Start. It returns ErrGone if there is no such container, or
	// if its program was never started. A container whose record is damaged or missing counts
	// as none, and is removed.
	Adopt(ctx context.Context, a Adoption) (Container, error)
	// Reap removes every container with this agent's labels for whose attempt keep
	// returns false, running or not, and returns how many it removed. A warm container
	// that was bound belongs to its attempt. One that was not is kept until Remove if
	// this process made it, and removed if an earlier process did. A process's first call may
	// only end the containers if there are many, and leave their removal to the next.
	// Create may be called for an attempt while Reap removes its earlier container. Reap then spares the new one.
	Reap(ctx context.Context, keep func(task.AttemptID) bool) (int, error)
}

// Engine describes a container engine.
type Engine struct {
	Description  string // for people: "Docker 20.10.24, API 1.41, cgroup v1"
	Version      string
	APIVersion   string
	MilliCPU     int64 // of the machine
	Memory       int64
	Dir          string // where the engine stores images, containers and volumes; empty: unknown
	Layers       string // where the containers' own files are, if not in Dir
	Unfit        string // why the node should take no tasks although the engine works
	Egress       bool   // tasks can have NetworkEgress, with the hosts blocked
	EgressWhy    string // why Egress is false
	Hosts        bool   // tasks can have NetworkHosts
	HostsWhy     string // why Hosts is false
	Headers      bool   // tasks can have a Spec.Authority
	GVisor       bool   // tasks can have IsolationGVisor
	GVisorWhy    string // why GVisor is false although the engine has gVisor
	Setuid       bool   // tasks with the default isolation can have Spec.AllowSetuid
	GVisorSetuid bool   // so can those with IsolationGVisor
	Exec         bool   // tasks can have Spec.Exec
	Saves        bool   // the files of containers can be saved
	Direct       string // the OCI runtime that starts containers without the engine; empty: none does
	DirectWhy    string // why none does although that was asked for
	// DirectEgressWhy is why the engine starts the tasks with NetworkEgress although Direct is set.
	DirectEgressWhy string
	// MaxContainers is how many containers of tasks and warm ones the machine can have together; 0: any number.
	MaxContainers int
}

// StartRequest is the input of Create.
type StartRequest struct {
	AttemptID task.AttemptID
	CID       string
	Owner     string // of the task
	Spec      task.Spec
	SecretEnv []string
	Headers   *task.Headers // set if the spec has an Authority
	Image     Image
	Output    Sink
	// Tar is the path of a tar whose files Start creates in the container before it starts the
	// program; empty: none. The caller removes it once Start has returned.
	Tar string
	// Deadline returns the current end of the attempt's lease, as CLOCK_BOOTTIME. It is
	// called right before the program starts; after that, Renew extends the lease.
	Deadline func() time.Duration
	// CheckStart is called right before the program starts, after all waiting, by the goroutine
	// of Start. If it returns an error, the program does not start and Start returns that
	// error. It can be called twice. Nil permits the start.
	CheckStart func() error
}

// Adoption is the input of Adopt.
type Adoption struct {
	AttemptID task.AttemptID
	Owner     string
	Spec      task.Spec
	Deadline  func() time.Duration // as in StartRequest
	// Output receives the rest of the streams, beginning at the offsets Stdout and
	// Stderr: the number of bytes that an earlier process has stored or dropped. If the
	// container no longer holds the first of these bytes (a disk was full), they are
	// lost. The rest still follows, and a writer that is a Skipper is told how many are
	// missing.
	Output         Sink
	Stdout, Stderr int64
}

// ErrGone is returned by Adopt when there is no container to adopt.
var ErrGone = errors.New("the attempt has no container on this engine")

// Image is an image that is present on the node and that the task may use.
type Image struct {
	ID     string // its full id in the engine or in package unpackstore, "sha256:..."; what Create runs
	Digest string // the registry's manifest digest, or ID for a local image
	// Offline says that the node has used its copy because the image's source does not answer. Only a task's later attempts find that out.
	Offline bool
}

// UnreadableImage is the error of an engine that lists an image but has lost files of it.
type UnreadableImage struct {
	Ref string // as the caller has given it
	Err error
}

// Error implements error.
func (e *UnreadableImage) Error() string { return e.Err.Error() }

// Sink receives the program's output. Its writers block only while an attached reader is behind,
// and only for a limited time. When they are full they don't fail, but drop and count the bytes.
// Each writer is used by one goroutine.
//
// Once more than task.HeadBytes of a stream have been written, everything for which Write
// has returned is on disk (if the disk accepts it), so the runtime need not keep it.
// Until then the runtime keeps every byte that no Adopt has reported as stored, until
// Kill or Remove, so that a later process can adopt the container.
type Sink struct{ Stdout, Stderr io.Writer }

// Skipper is implemented by a Sink's writer that wants to know about lost bytes. Skip is
// called between two Writes, by the goroutine that writes.
type Skipper interface{ Skip(bytes int64) }

// Container is the container of one attempt. Its methods may be called from different
// goroutines.
type Container interface {
	// Start calls the start request's CheckStart, starts the program and returns when it runs or
	// has already ended. A *Failure (StartFailed) means that the program could not be
	// started because of the task (no such command, unknown user, ...).
	Start(ctx context.Context) error
	// Wait blocks until the program has ended and all its output is in the Sink. It is
	// called once, after Start returned nil. When it returns without an error, no process
	// of the container is left. A *Failure (StartFailed) reports what Start could not
	// know yet: the program was never executed. Any other error means that it is unknown
	// how the program ended.
	//
	// The exit status and the output that the container still holds are kept until
	// Remove. If the agent is killed before it has stored the exit status, the process
	// that adopts the container gets the same one.
	Wait(ctx context.Context) (Exit, error)
	// Kill ends every process of the container. It is idempotent. A nil error means that
	// no process is left and none will start: a container that was not started yet can't
	// be started any more.
	Kill(ctx context.Context) error
	// Renew moves the end of the lease, as CLOCK_BOOTTIME. Init ends the program
	// task.FenceAhead before it, and the fence ends the container task.OuterFenceAhead
	// before it; neither needs the agent for that. They learn the new end within a
	// second. Renew never blocks and ignores an end that is not later than the current
	// one. It may be called during Start.
	Renew(end time.Duration)
	// Input writes p to the program's standard input and closes it if eof is set. It
	// blocks while the program does not read. It returns ErrNoInput if the start request did not
	// ask for an open standard input.
	Input(ctx context.Context, p []byte, eof bool) error
	// Resize sets the terminal's size. It does nothing without a terminal.
	Resize(ctx context.Context, rows, cols uint16) error
	// Stop sends the program its stop signal: the spec's, its image's or SIGTERM.
	Stop(ctx context.Context) error
	// Signal sends the program a signal.
	Signal(ctx context.Context, signal syscall.Signal) error
	// Written returns what the running program occupies on the node's disks, with
	// volumes and with deleted files that it has open. It reads all directories that the
	// program has changed. With an error it returns what was found until then.
	Written(ctx context.Context) (Written, error)
	// Stats returns what the container uses now. It is called after Start has returned nil, or
	// after Adopt. What it can't find out before ctx ends is 0.
	Stats(ctx context.Context) Stats
	// CopyOut returns a tar of the file or directory at an absolute and clean path. It is
	// called after Wait or Kill. Names begin with the path's last element. Symbolic links
	// on the way are followed inside the container; one at the end of the path is not.
	// ErrNoPath: there is nothing at the path, or it leads through a loop of links.
	//
	// The caller closes the reader. Reads fail once ctx has ended. Remove may wait for
	// the reader until then.
	CopyOut(ctx context.Context, path string) (io.ReadCloser, error)
	// Remove removes the container in any state, with its volumes and everything made for
	// it. It is idempotent.
	Remove(ctx context.Context) error
}

// Written is what files take on disks.
type Written struct{ Bytes, Inodes int64 }

// Layered is implemented by containers whose image may be unpacked in directories of this machine.
type Layered interface {
	// ImageDirs returns the directories of the image's layers, or nil. It is called after Start has returned.
	ImageDirs(ctx context.Context) []string
}

// Tunneler is implemented by the containers of a runtime whose Engine has Exec.
type Tunneler interface {
	// Tunnel opens a stream for one call to the container's helper (package sandbox). It is called
	// after Start has returned nil, or after Adopt, and waits a few seconds for a helper that is about to
	// connect. For the helper of an idle task it waits until ctx ends. Closing the stream ends its reads
	// and writes. Its errors are ErrNoHelper, ErrEnded, ErrTooManyCalls, ErrPaused and those of a broken connection.
	Tunnel(ctx context.Context) (io.ReadWriteCloser, error)
}

// The errors of Tunneler.Tunnel.
var (
	ErrNoHelper     = errors.New("the process that runs commands in the task's container does not respond: a program of the task may have killed it")
	ErrEnded        = errors.New("the task's program has ended")
	ErrPaused       = errors.New("the task is paused while its files are saved")
	ErrTooManyCalls = errors.New("too many calls into the task's container are in progress")
)

// Local is implemented by containers whose processes run on this machine.
type Local interface{ Tenant() Tenant }

// Tenant is what package pressure needs of a container, after Start has returned nil or after Adopt.
type Tenant interface {
	Tunneler
	// Cgroup returns the container's directory for package cgroup, or "" if that is unknown.
	Cgroup() string
	// Tell leaves a sentence that says why processes are about to be killed. Commands that are running
	// report it, and so does Exit.Shortage.
	Tell(why string) error
	// WasTold reports whether Tell was called, also by an earlier process.
	WasTold() bool
	// HoldPids lowers the container's limit of processes and threads, those of PID 1 included. 0 restores it.
	HoldPids(most int64) error
	// Evict begins to kill all processes and PID 1, which frees all of the container's memory.
	Evict()
}

// Stats describes a running container. Only its ID is left once it was removed.
type Stats struct {
	ID     string        // the last part of its cgroup's name contains it
	PID    int           // on the host: of its init, or of gVisor's sandbox
	CPU    time.Duration // processor time since the program's start
	Memory int64         // bytes, as `docker stats` counts them
}

// Exit is how a program ended.
type Exit struct {
	Code      int
	Signal    string // such as "SIGKILL", if a signal ended it and that is known
	OOMKilled bool   // the kernel killed it because it was out of memory
	// Shortage is set if processes were killed because the node ran short, and says so. With the
	// code of SIGKILL, the program was one of them.
	Shortage string
	// Interrupted is not empty when the container was killed or removed by something
	// other than the agent, or when the engine went away. It says which.
	Interrupted string
	// RunLimit means that the program was ended at its run limit. It got its stop signal then, and
	// Timeouts.AfterStop later it was killed if it was still there.
	RunLimit bool
	// Lapsed means that the program was ended because its lease was over.
	Lapsed bool
	// Repeatable means that the container reports the same exit to every process that adopts it,
	// until it is removed. Only the usage may differ.
	Repeatable bool
	// ArgsDropped is as in task.Result.
	ArgsDropped bool
	// User is the program's user as its task or image names it. It is empty if neither names
	// one, or if it is not known.
	User      string
	Usage     task.Usage // of the program and its children; zero if unknown
	StartedAt time.Time
	Run       time.Duration // the program's own time
	Output    time.Duration // from its end until its output was complete
}

// Failure is an error whose outcome is known.
type Failure struct {
	Outcome task.Outcome
	Reason  string // one sentence for the caller
	Err     error  // what the engine or registry said, or nil
	Cause   Cause
}

// Cause says where the cause of a Failure can lie.
type Cause int

// The causes.
const (
	Anywhere      Cause = iota
	InTaskOrImage       // every node with a whole copy of the image would fail in the same way
	InTask
)

// NotStarted is an error of Start after which the program has certainly not started and never will, although CheckStart has
// permitted it.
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
	// Inspect finds an image by its canonical reference (never by id). It returns
	// ErrNoImage if there is none, and may return an *UnreadableImage.
	Inspect(ctx context.Context, ref string) (StoredImage, error)
	// Pull fetches repository@digest with the task's own credentials until ctx ends. It
	// creates no tag. progress is called whenever bytes have arrived, with their sum and the total size of the
	// layers whose download has begun. Errors are *Failure where the outcome is known.
	Pull(ctx context.Context, ref string, auth *task.RegistryAuth, progress func(arrived, size int64)) error
	// PullSettings returns how the engine pulls at the moment.
	PullSettings(ctx context.Context) (PullSettings, error)
	// List returns every tagged reference on the engine.
	List(ctx context.Context) ([]string, error)
	// Holds reports whether the engine has any image by a digest of the repository, whose
	// name is canonical.
	Holds(ctx context.Context, repository string) (bool, error)
	// Remove removes repository@digest, or a tag. It returns ErrNoImage if the engine does not have
	// it, and ErrImageInUse if a container uses it.
	Remove(ctx context.Context, ref string) error
}

// PullSettings say which registries an engine trusts, and which images it can unpack.
type PullSettings struct {
	Version string // of the engine
	NoZstd  bool   // it can't unpack layers that are compressed with zstd
	// Insecure ("host" or "host:port") and InsecureNetworks are the registries that need
	// neither a valid certificate nor TLS.
	Insecure         []string
	InsecureNetworks []netip.Prefix
	// CertsDir has a directory of certificates for each registry that needs some. Empty: there
	// is none.
	CertsDir string
	Mirrors  []string // URLs that are tried before Docker Hub
	// These are the engine's proxies, in the form of the usual variables. The engine replaces their logins by "xxxxx".
	HTTPProxy, HTTPSProxy, NoProxy string
}

// StoredImage is an image in the engine's store.
type StoredImage struct {
	ID       string
	Platform string // "linux/amd64"
	Bytes    int64  // on the disk, with layers that other images share
	Tagged   bool   // it has a tag
}
