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
	// BelowMinimumAt is the time of the last earlier sample whose free space was below levelMinimum, the threshold at
	// which a shortage begins. It is always set if WasShort is true.
	BelowMinimumAt time.Time
	// WasFull is true if, during the current shortage, the disk has been so full that writes probably failed.
	WasFull bool

	Cache        CacheState
	Reservations []ReservationState // Reservations lists the requests for space on this disk, oldest first.

	// Tasks lists the attempts whose files are on this disk.
	Tasks []Task
	// ScanningAllSince is when the Manager began to scan the files of all tasks. The Manager scans them for as long as
	// Decide returns the step ScanFiles. At other times, ScanningAllSince is zero.
	ScanningAllSince time.Time
	// QueuedOwners lists the owners of queued tasks that could run on this node if it were healthy. The list may be
	// incomplete.
	QueuedOwners []string
	// DelayCaused says, for each owner, how long that owner's sandboxes have recently kept other owners waiting. A
	// sandbox that fills the disk gets a grace period to delete files before it is ended. The node takes no new tasks
	// during that period, so other owners have to wait.
	DelayCaused map[string]time.Duration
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
	// LastRemoval is the last time that an image was removed.
	LastRemoval time.Time
}

// ReservationState is what Decide knows about a Reservation: the request, and when it was made, granted and revoked.
type ReservationState struct {
	Request
	WaitingSince time.Time // WaitingSince is when the space was requested. It is zero once the request is answered.
	GrantedAt    time.Time // GrantedAt is when the reservation was first granted. It is zero before that.
	RevokedAt    time.Time // RevokedAt is when the reservation was revoked. It is zero before that.
}

func (r *ReservationState) waiting() bool { return !r.WaitingSince.IsZero() }
func (r *ReservationState) granted() bool { return !r.GrantedAt.IsZero() }
func (r *ReservationState) revoked() bool { return !r.RevokedAt.IsZero() }

// Task is what Decide knows about one attempt and its disk use.
type Task struct {
	ID          task.AttemptID
	Owner       string
	WithinLimit bool // WithinLimit is true if the task has a disk limit of its own, and does not exceed it.
	HasImage    bool // HasImage is true once the task no longer waits for its image.
	IsSandbox   bool
	Layers      []Layer // Layers lists the layers of the task's image.

	// Written is the size of the task's own files at their last scan.
	Written Amount
	// SizeIsStale is true if the task is running and Written may be out of date. The Manager scans all tasks repeatedly
	// while it needs disk space. Written counts as current only during such a period, and only if the task's last scan
	// has finished in that period without timing out.
	SizeIsStale bool
	// Growth is how much the task's files have grown since the disk ran short of space. The Manager scans them
	// repeatedly from then on, and Growth is the latest size minus the first complete one.
	Growth Amount
	// MaxUnscanned is an upper bound for the size of the task's files. It is set only after the program has exited,
	// when the files can no longer be scanned but still occupy the disk.
	MaxUnscanned Amount

	// EvictionBegan is when the Manager began to evict the task to free disk space. The Manager either ends the task
	// or, for a sandbox, first stops it from writing files. EvictionBegan is zero if the task is not being evicted.
	EvictionBegan time.Time
	// AwaitsRescan is true if the Manager has killed a sandbox's writing processes, and has not scanned the sandbox's
	// files since then.
	AwaitsRescan bool
	// EndedAt is when the task's program ended or was told to end. It is zero before that.
	EndedAt time.Time
}

func (t *Task) ended() bool          { return !t.EndedAt.IsZero() }
func (t *Task) isBeingEvicted() bool { return !t.EvictionBegan.IsZero() }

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
	// RevokeSaveCopy cancels a save of a sandbox, so that the temporary copy of the sandbox's files is deleted.
	RevokeSaveCopy
	// RemoveImage removes one unused image.
	RemoveImage
	// RevokeDownload cancels the download of an image.
	RevokeDownload
	// Answer grants or refuses a reservation of disk space.
	Answer
	// StopTakingTasks reports the node as unhealthy for as long as Decide keeps returning this step.
	StopTakingTasks
	// ScanFiles makes the Manager scan the files of all tasks repeatedly, to keep their known sizes current.
	ScanFiles
	// BlockSandbox kills the processes that are writing files in a sandbox, and blocks further writes.
	BlockSandbox
	// EndTask ends a task or a sandbox to free its disk space.
	EndTask
)

// Action is one thing that Decide wants done.
type Action struct {
	Step Step
	// Index says what the action applies to. For BlockSandbox and EndTask, it is an index into State.Tasks. For
	// RevokeSaveCopy, RevokeDownload and Answer, it is an index into State.Reservations.
	Index int
	// Err is the error that the requester gets when a reservation is refused or revoked. It is nil for an Answer that
	// grants the reservation.
	Err error
	// Resource says whether bytes or inodes are running out. It is set only for StopTakingTasks and BlockSandbox.
	Resource Resource
	// Reason explains the action to users. It is set only for StopTakingTasks and EndTask.
	Reason string
	// Cause says whose files have filled the disk. It is set only for EndTask.
	Cause Cause
}

// hasStep reports whether any of the actions has one of the steps.
func hasStep(actions []Action, steps ...Step) bool {
	return slices.ContainsFunc(actions, func(a Action) bool { return slices.Contains(steps, a.Step) })
}
