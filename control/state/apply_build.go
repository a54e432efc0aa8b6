package state

import (
	"cmp"
	"slices"
	"time"

	"ecs/internal/access"
	"ecs/internal/shares"
	"ecs/internal/task"
)

// RequestBuild records a build whose recipe is not known yet.
type RequestBuild struct {
	Owner, ID, CreatedBy string
	Names                []string
	CPUs, MemoryMB       int64
}

// StartBuild gives a waiting build its recipe. Unless Force is set, the build ends at once if its owner has an image
// from that recipe, and otherwise shares the work of a running build with that recipe. If neither is so, it gets the Runner.
type StartBuild struct {
	Owner, ID, Recipe, Runner string
	Force                     bool
}

// ReportBuild renews the lease of a working build and the deadline of its sandbox, and adds to its log.
type ReportBuild struct {
	Owner, ID string
	Task      task.ID
	From      int // the position of Lines in the log
	Lines     []BuildLine
}

// EndBuild ends a working build, those that share its work, and its sandbox. Unless there is a Failure, the image
// with the Digest gets the names of them all.
type EndBuild struct {
	Owner, ID           string
	Digest              string
	Failure, FailedStep string
}

// ExpireBuilds fails the builds of an owner whose lease is over, and removes the old ones.
type ExpireBuilds struct{ Owner string }

// ErrNoBuild refuses a command for a build that does not exist, or no longer runs.
var ErrNoBuild = &task.Error{Code: task.CodeNotFound, Message: "the build was not found, or has expired: build the template again"}

func (cmd RequestBuild) apply(c *change) Outcome {
	if c.images.current().Build(cmd.Owner, cmd.ID) != nil {
		return Outcome{Existed: true}
	}
	return c.admitBuild(Build{Owner: cmd.Owner, ID: cmd.ID, CreatedBy: cmd.CreatedBy, Names: cmd.Names, Status: BuildWaiting,
		Template: Template{Build: cmd.ID, CPUs: cmd.CPUs, MemoryMB: cmd.MemoryMB}})
}

func (cmd StartBuild) apply(c *change) Outcome {
	all := c.images.current()
	old := all.Build(cmd.Owner, cmd.ID)
	switch {
	case old == nil || cmd.Recipe == "":
		return Outcome{Err: ErrNoBuild}
	case old.Status != BuildWaiting:
		return Outcome{Existed: true}
	}
	b := *old
	b.Status, b.Runner, b.Template.Recipe = BuildRunning, cmd.Runner, cmd.Recipe
	if cmd.Force {
		return c.admitBuild(b)
	}
	if n := all.builtFrom(b.Owner, cmd.Recipe); n != nil {
		b.Runner, b.Log = "", []BuildLine{{At: c.now, Text: "An equal build has made " + n.Name + ", so that image is used."}}
		c.completeBuild(b, n.Digest, n.Template.BuiltAt)
		return Outcome{}
	}
	for _, other := range all.buildsOf(b.Owner) {
		if other.Works() && !other.Expired(c.now) && other.Template.Recipe == cmd.Recipe {
			b.Runner, b.Shares = "", other.ID
		}
	}
	return c.admitBuild(b)
}

func (cmd ReportBuild) apply(c *change) Outcome {
	old := c.images.current().Build(cmd.Owner, cmd.ID)
	if !old.Works() {
		return Outcome{Err: ErrNoBuild}
	}
	b := *old
	b.Task = cmd.Task
	if known := len(b.Log) - cmd.From; known >= 0 && known < len(cmd.Lines) && logSize(b.Log)+logSize(cmd.Lines[known:]) <= MaxBuildLog {
		b.Log = slices.Concat(b.Log, cmd.Lines[known:])
	}
	c.putBuild(b)
	// Near the sandbox's run limit this is refused. The sandbox then ends, and the build fails with it.
	MoveDeadline{Task: b.Task, Owner: b.Owner, In: BuildLease, OnlyLater: true}.apply(c)
	return Outcome{}
}

func (cmd EndBuild) apply(c *change) Outcome {
	worker := c.images.current().Build(cmd.Owner, cmd.ID)
	if !worker.Works() {
		return Outcome{Existed: true}
	}
	for _, old := range c.images.current().buildsOf(cmd.Owner) {
		switch b := *old; {
		case b.Status != BuildRunning || cmp.Or(b.Shares, b.ID) != cmd.ID:
		case cmd.Failure == "":
			c.completeBuild(b, cmd.Digest, c.now)
		default:
			b.Status, b.Failure, b.FailedStep = BuildFailed, cmd.Failure, cmd.FailedStep
			c.putBuild(b)
		}
	}
	Stop{Task: worker.Task, Owner: cmd.Owner, Outcome: task.Cancelled, Reason: "cancelled because its build has ended", Grace: task.NoGrace}.apply(c)
	return Outcome{}
}

func (cmd ExpireBuilds) apply(c *change) Outcome {
	for _, b := range c.images.current().buildsOf(cmd.Owner) {
		switch {
		case !b.Expired(c.now):
		case b.Works():
			EndBuild{Owner: b.Owner, ID: b.ID, Failure: "the control node that ran the build was lost, or the cluster had no leader: build the template again"}.apply(c)
		default:
			c.images.removeBuild(b)
		}
	}
	return Outcome{}
}

// completeBuild gives all names of a build to an image, or else none.
func (c *change) completeBuild(b Build, digest string, builtAt time.Time) {
	b.Status, b.Template.BuiltAt = BuildFailed, builtAt
	switch {
	case !c.images.current().Blob(b.Owner, digest).isImage():
		b.Failure = "the image was removed before it had its name: build the template again"
	case !c.images.hasRoom(b.Owner, imageRecordBytes*int64(len(b.Names))):
		b.Failure = errTooManyBuilds(b.Owner).Error()
	default:
		b.Status = BuildReady
		for _, name := range b.Names {
			NameImage{ImageName{Owner: b.Owner, Name: name, Digest: digest, CreatedBy: b.CreatedBy, Template: b.Template}}.apply(c)
		}
	}
	c.putBuild(b)
}

// admitBuild stores a build if there is room for it. It makes room by removing the owner's builds that do not run.
func (c *change) admitBuild(b Build) Outcome {
	var spare []*Build
	var used, freed int64
	for _, other := range c.images.current().buildsOf(b.Owner) {
		used += other.memory()
		if other.Status != BuildRunning && c.now.Sub(other.ChangedAt) >= keepBuildsAtLeast {
			spare, freed = append(spare, other), freed+other.memory()
		}
	}
	if used-freed+b.memory() > ownBuildsBytes || !c.images.hasRoom(b.Owner, b.memory()) {
		return Outcome{Err: errTooManyBuilds(b.Owner)}
	}
	if used+b.memory() > ownBuildsBytes {
		for _, other := range spare {
			c.images.removeBuild(other)
		}
	}
	c.putBuild(b)
	return Outcome{}
}

func errTooManyBuilds(owner string) error {
	return &task.Error{Code: task.CodeTooMany, Message: access.OwnerText(owner) +
		" has too many builds or stored images: wait until some builds have ended, or remove images with `ecsctl images rm`"}
}

func (c *change) putBuild(b Build) {
	b.ChangedAt = c.now
	c.images.putBuild(&b)
}

func (x *imageIndexes) putBuild(b *Build) {
	if old := x.current().Build(b.Owner, b.ID); old != nil {
		x.removeBuild(old)
	}
	x.builds.Insert(b)
	x.countMemory(b.Owner, b.memory())
}

func (x *imageIndexes) removeBuild(b *Build) {
	x.builds.Remove(b)
	x.countMemory(b.Owner, -b.memory())
}

func (x *imageIndexes) hasRoom(owner string, bytes int64) bool {
	return shares.Allows(imageRecordsBytes, x.memory, x.memoryOf[owner], bytes)
}
