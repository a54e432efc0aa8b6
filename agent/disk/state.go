package disk

import (
	"slices"
	"time"

	"ecs/internal/task"
)

// State is everything that Decide knows about one disk.
type State struct {
	Sample
	Now time.Time

	// WasShort is true if the previous sample showed a shortage, that is, less free space than tasks need.
	WasShort bool
	// BelowShortAt is when the free space was last below levelShort, the minimum that tasks need. It ignores the
	// current sample. BelowShortAt is never zero if WasShort is true.
	BelowShortAt time.Time
	// WasFull is true if the disk has been so full that writes probably failed, at any time since the current shortage
	// of space began.
	WasFull bool

	Cache        CacheState
	Reservations []Claim // Reservations lists the requests for space on this disk, oldest first.

	// Tasks lists the attempts whose files are on this disk.
	Tasks []Task
	// CountingSince is when the agent began to measure the files of all tasks. The measuring goes on for as long as
	// Decide keeps returning the step CountFiles. CountingSince is zero while the measuring is off.
	CountingSince time.Time
	// QueuedOwners lists the owners of queued tasks that could run on this node if it were healthy. A full disk on this
	// node may be keeping those owners waiting. The list may be incomplete.
	QueuedOwners []string
	// Delays maps each owner to the time for which its sandboxes have recently kept other owners waiting. When the disk
	// runs short, the Manager may block a sandbox's writes. The node refuses new tasks during that block, so other
	// owners have to wait.
	Delays map[string]time.Duration
}

// CacheState says what the image cache can free. It is zero for a disk that holds no images.
type CacheState struct {
	Partial bool // Partial is true if failed downloads may have left layers behind.
	Unused  bool // Unused is true if there may be an image that no task uses.
	Idle    bool // Idle is true if there may be an image that no task has used for a minute.
	// Running is the cleanup step that the cache is carrying out, or 0 if there is none. The cache carries out one step
	// at a time.
	Running Step
	// LastProgress is the last time that an image was removed or a download ended.
	LastProgress time.Time
}

// Claim is what Decide knows about a Reservation: the request, and the times at which its state changed.
type Claim struct {
	Request
	WaitingSince time.Time // WaitingSince is when the space was requested. It is zero once the request is answered.
	GrantedAt    time.Time // GrantedAt is when the reservation was first granted. It is zero before that.
	RevokedAt    time.Time // RevokedAt is when the reservation was revoked. It is zero before that.
}

func (c *Claim) waiting() bool { return !c.WaitingSince.IsZero() }
func (c *Claim) granted() bool { return !c.GrantedAt.IsZero() }
func (c *Claim) revoked() bool { return !c.RevokedAt.IsZero() }

// Task is what Decide knows about one attempt and its disk use.
type Task struct {
	ID        task.AttemptID
	Owner     string
	HasLimit  bool // HasLimit is true if the task has a disk limit of its own.
	HasImage  bool // HasImage is true once the task no longer waits for its image.
	IsSandbox bool
	Layers    []Layer // Layers lists the layers of the task's image.

	// Written is the size that the task's own files had when they were last measured.
	Written Amount
	// Outdated is true if Written may be too old to rely on. A running task is outdated unless the agent is measuring
	// the files of all tasks (see State.CountingSince), and has measured this task's files completely since it began to
	// do so. A task that is not running is never outdated.
	Outdated bool
	// Growth is how much the task's files have grown since the agent began to measure the files of all tasks
	// (State.CountingSince). The baseline is the task's first measurement after that time.
	Growth Amount
	// Uncounted is an upper bound for the size of the task's files after its program has exited. The files can then no
	// longer be measured, but they stay on the disk until the container is removed.
	Uncounted Amount

	// AskedAt is when the agent acted against the task because the disk was short of space. The agent either ended the
	// task or blocked its writes. AskedAt is zero if neither has happened.
	AskedAt time.Time
	// Stopping is true if a sandbox's processes have been killed to stop their writes, and the sandbox's files have not
	// been measured again since then.
	Stopping bool
	// EndedAt is when the task's program ended or was told to end. It is zero before that.
	EndedAt time.Time
}

func (t *Task) ended() bool { return !t.EndedAt.IsZero() }
func (t *Task) asked() bool { return !t.AskedAt.IsZero() }

// Layer is an unpacked layer of an image.
type Layer struct {
	Dir  string // Dir is the layer's directory. It identifies the layer, which several images may share.
	Size Amount
}

// Step is a kind of action. The steps are listed in the order in which they are taken as a disk fills up.
type Step int

// These are the steps that Decide can return.
const (
	// RemoveIdleImage removes one image that has been unused for a minute.
	RemoveIdleImage Step = iota + 1
	// RemoveContainers makes the agent remove ended containers at once, instead of postponing their removal. It applies
	// for as long as Decide keeps returning this step.
	RemoveContainers
	// DropPartial deletes the layers that failed downloads have left.
	DropPartial
	// RevokeCopy makes the agent stop copying a sandbox's files to temporary storage. The agent does such copying while
	// it saves the sandbox as an image.
	RevokeCopy
	// RemoveImage removes one unused image.
	RemoveImage
	// RevokeDownload cancels the download of an image.
	RevokeDownload
	// Answer grants or refuses a reservation of disk space.
	Answer
	// StopTakingTasks reports the node as unhealthy for as long as Decide keeps returning this step.
	StopTakingTasks
	// CountFiles makes the agent measure the files of all tasks, and repeat the measurements to keep them current.
	CountFiles
	// BlockSandbox kills the processes that are writing files in a sandbox, and blocks further writes.
	BlockSandbox
	// EndTask ends a task or a sandbox to free its disk space.
	EndTask
)

// Action is one thing that Decide wants done.
type Action struct {
	Step Step
	// Index says what the action applies to. For BlockSandbox and EndTask, it is an index into State.Tasks. For
	// RevokeCopy, RevokeDownload and Answer, it is an index into State.Reservations.
	Index int
	// Err is the error that the requester gets when a reservation is refused or revoked. It is nil for an Answer that
	// grants the reservation.
	Err error
	// Resource says whether bytes or inodes are running out. It is set only for BlockSandbox.
	Resource Resource
	// Reason explains the action to users. It is set only for StopTakingTasks and EndTask.
	Reason string
}

// hasStep reports whether any of the actions has one of the steps.
func hasStep(actions []Action, steps ...Step) bool {
	return slices.ContainsFunc(actions, func(a Action) bool { return slices.Contains(steps, a.Step) })
}
