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

	// WasShort is true if the disk had less free space than tasks need at the previous sample.
	WasShort bool
	// BelowShortAt is when the free space was last below the minimum that tasks need (levelShort), not counting the
	// current sample. It is set whenever WasShort is true.
	BelowShortAt time.Time
	// WasFull is true if, during the current shortage, the disk has been so full that writes probably failed.
	WasFull bool

	Cache        CacheState
	Reservations []Claim // Reservations lists the requests for space on this disk, oldest first.

	// Tasks lists the attempts whose files are on this disk.
	Tasks []Task
	// CountingSince is when Decide began to ask for the sizes of all tasks' files, with the step CountFiles. It is
	// reset to zero as soon as a decision no longer includes that step.
	CountingSince time.Time
	// QueuedOwners lists owners whose tasks wait in the cluster's queue while this node takes no tasks. The list may be
	// incomplete.
	QueuedOwners []string
	// Delays says, for each owner, how long that owner's sandboxes have recently made other owners wait. The node takes
	// no tasks while a sandbox is blocked from writing to free disk space.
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

// Claim describes a reservation of disk space to Decide. It holds the request and the times at which its state changed.
type Claim struct {
	Request
	WaitingSince time.Time // WaitingSince is when the space was requested. It is zero once the request is answered.
	GrantedAt    time.Time // GrantedAt is when the reservation was first granted. It is zero before that.
	RevokedAt    time.Time // RevokedAt is when the reservation was revoked. It is zero before that.
}

func (c *Claim) waiting() bool { return !c.WaitingSince.IsZero() }
func (c *Claim) granted() bool { return !c.GrantedAt.IsZero() }
func (c *Claim) revoked() bool { return !c.RevokedAt.IsZero() }

// Task describes an attempt and its disk use to Decide.
type Task struct {
	ID        task.AttemptID
	Owner     string
	HasLimit  bool // HasLimit is true if the task has a disk limit of its own.
	HasImage  bool // HasImage is true once the task no longer waits for its image.
	IsSandbox bool
	Layers    []Layer // Layers lists the layers of the task's image.

	// Written is the size that the task's own files had when they were last measured.
	Written Amount
	// Outdated is true if the task is running and Written may be too old to rely on. That is the case until the task's
	// files have been measured in full after State.CountingSince.
	Outdated bool
	// Growth is how much the task's files have grown since their first measurement after State.CountingSince.
	Growth Amount
	// Uncounted is an upper bound for the size of the task's files once they can no longer be measured. After the
	// program has exited, a measurement finds no files, although they stay on the disk until the container is removed.
	Uncounted Amount

	// AskedAt is when the task was blocked or ended to free disk space. It is zero if neither has happened.
	AskedAt time.Time
	// Stopping is true from the moment a sandbox's processes are killed until its files have been measured again.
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
	// RevokeCopy cancels the temporary copy of a sandbox's files that is made while the sandbox is saved.
	RevokeCopy
	// RemoveImage removes one unused image.
	RemoveImage
	// RevokeDownload cancels the download of an image.
	RevokeDownload
	// Answer grants or refuses a reservation of disk space.
	Answer
	// StopTakingTasks reports the node as unhealthy for as long as Decide keeps returning this step.
	StopTakingTasks
	// CountFiles has the sizes of all tasks' files measured and kept up to date.
	CountFiles
	// BlockSandbox kills a sandbox's writing processes, and blocks further writes.
	BlockSandbox
	// EndTask ends a task or a sandbox to free its disk space.
	EndTask
)

// Action is one thing that Decide wants done.
type Action struct {
	Step Step
	// Index is a position in State.Tasks for BlockSandbox and EndTask. It is a position in State.Reservations for
	// RevokeCopy, RevokeDownload and Answer.
	Index int
	// Err is the error that the requester gets when a reservation is refused or revoked. It is nil for an Answer that
	// grants the reservation.
	Err error
	// Resource says whether the disk lacks bytes or inodes. It is set only for BlockSandbox.
	Resource Resource
	// Reason explains the action to users. It is set only for StopTakingTasks and EndTask.
	Reason string
}

// hasStep reports whether any of the actions has one of the steps.
func hasStep(actions []Action, steps ...Step) bool {
	return slices.ContainsFunc(actions, func(a Action) bool { return slices.Contains(steps, a.Step) })
}
