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

	// WasShort is true if the disk was short at the previous sample.
	WasShort bool
	// BelowShortAt is the time of the last earlier sample below levelShort. It is set if WasShort is true.
	BelowShortAt time.Time
	// WasFull is true if the disk has been below levelFull during the current shortage.
	WasFull bool

	Cache        CacheState
	Reservations []Claim // in the order of their arrival

	// Tasks has the attempts whose files are on this disk.
	Tasks []Task
	// CountingSince is the time since which every decision has included CountFiles. It is zero if the last one has not.
	CountingSince time.Time
	// QueuedOwners has some of the owners whose tasks wait in the cluster's queue while this node takes no tasks.
	QueuedOwners []string
	// Delays says how long each owner's blocked sandboxes have recently kept the node from other owners.
	Delays map[string]time.Duration
}

// CacheState says what the image cache can free. It is zero for a disk that holds no images.
type CacheState struct {
	Partial bool // failed downloads may have left layers behind
	Unused  bool // there may be an image that no task uses
	Idle    bool // there may be an image that no task has used for a minute
	// Running is the step that the cache is carrying out, or 0. The cache carries out one step at a time.
	Running Step
	// LastProgress is when an image was last removed, or a download has last ended.
	LastProgress time.Time
}

// Claim is a reservation as Decide sees it.
type Claim struct {
	Request
	WaitingSince time.Time // when its holder asked for Need; zero once the holder has the answer
	GrantedAt    time.Time // when it was first granted; zero before that
	RevokedAt    time.Time // zero unless it has been revoked
}

func (c *Claim) waiting() bool { return !c.WaitingSince.IsZero() }
func (c *Claim) granted() bool { return !c.GrantedAt.IsZero() }
func (c *Claim) revoked() bool { return !c.RevokedAt.IsZero() }

// Task is an attempt as Decide sees it.
type Task struct {
	ID        task.AttemptID
	Owner     string
	HasLimit  bool // it has a disk limit of its own
	HasImage  bool // it no longer waits for its image
	IsSandbox bool
	Layers    []Layer // of its image

	// Written is the size of its own files at the last count.
	Written Amount
	// Outdated is true if it runs, and its files have not been counted in full since State.CountingSince.
	Outdated bool
	// Growth is how much its files have grown between the counts since State.CountingSince.
	Growth Amount
	// Uncounted is the most that its files can occupy, if they can no longer be counted. A count finds no files after
	// the program has exited, although the files stay on the disk until the container is removed.
	Uncounted Amount

	// AskedAt is when it was blocked or ended to free the disk. It is zero if it was not.
	AskedAt time.Time
	// Stopping is true from the kill of a sandbox's processes until the next count of its files.
	Stopping bool
	// EndedAt is when its program ended or was told to end. It is zero before that.
	EndedAt time.Time
}

func (t *Task) ended() bool { return !t.EndedAt.IsZero() }
func (t *Task) asked() bool { return !t.AskedAt.IsZero() }

// Layer is an unpacked layer of an image.
type Layer struct {
	Dir  string // identifies the layer, which several images may share
	Size Amount
}

// Step is a kind of action. The steps are listed in the order in which things give way.
type Step int

// The steps.
const (
	RemoveIdleImage  Step = iota + 1 // remove one image that has been unused for a minute
	RemoveContainers                 // stop postponing the removal of ended containers, until a decision lacks this step
	DropPartial                      // drop the layers that failed downloads have left
	RevokeCopy                       // cancel the copy for a save
	RemoveImage                      // remove one unused image
	RevokeDownload                   // cancel a download
	Answer                           // grant or refuse a reservation
	StopTakingTasks                  // report the node as unhealthy, until a decision lacks this step
	CountFiles                       // keep the counts of the tasks' files up to date
	BlockSandbox                     // kill a sandbox's writing processes, and block further writes
	EndTask                          // end a task or a sandbox
)

// Action is one thing that Decide wants done.
type Action struct {
	Step Step
	// Index is a position in State.Tasks for BlockSandbox and EndTask. It is a position in State.Reservations for
	// RevokeCopy, RevokeDownload and Answer.
	Index int
	// Err is nil for an Answer that grants the reservation. For a refusal or a revocation, it is the holder's error.
	Err error
	// Resource is what the disk lacks, for BlockSandbox.
	Resource Resource
	// Reason is the text for people, for StopTakingTasks and EndTask.
	Reason string
}

// hasStep reports whether any of the actions has one of the steps.
func hasStep(actions []Action, steps ...Step) bool {
	return slices.ContainsFunc(actions, func(a Action) bool { return slices.Contains(steps, a.Step) })
}
