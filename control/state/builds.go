package state

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"ecs/internal/task"
)

// Limits on builds. Apply depends on them.
const (
	// BuildLease is how long a build and its sandbox live without a ReportBuild.
	BuildLease = 30 * time.Second
	// MaxBuildLog is the size of a build's log; see BuildLine.Size.
	MaxBuildLog = 96 << 10
	// ownBuildsBytes is how much of imageRecordsBytes the builds of one owner may use.
	ownBuildsBytes = 32 << 20
	// A build that does not run is kept for keepBuilds, or for keepBuildsAtLeast if its owner needs the room.
	keepBuilds, keepBuildsAtLeast = 2 * time.Hour, time.Minute
)

// Template is what the name of an image needs to be a template of E2B. All its fields are optional.
type Template struct {
	Build   string // the id of the build
	Recipe  string // a hash of all that went into the build
	BuiltAt time.Time
	// CPUs and MemoryMB replace the cluster's settings for the template's sandboxes.
	CPUs, MemoryMB int64
}

func (t Template) same(u Template) bool {
	return t.Build == u.Build && t.CPUs == u.CPUs && t.MemoryMB == u.MemoryMB
}

// BuildStatus says how far a build has come, in the words of E2B's API.
type BuildStatus string

// A build waits for its recipe, runs, and then ends in one of two ways.
const (
	BuildWaiting BuildStatus = "waiting"
	BuildRunning BuildStatus = "building"
	BuildReady   BuildStatus = "ready"
	BuildFailed  BuildStatus = "error"
)

// Build is one request to build a template. A Build in a snapshot never changes.
type Build struct {
	Owner, ID string
	CreatedBy string   // the API key
	Names     []string // that the image gets
	Template  Template
	Status    BuildStatus
	ChangedAt time.Time

	// A build that runs has either a Runner, which is a random token of the one request that does the work, or it
	// Shares the work of the build with that id.
	Runner, Shares string
	Task           task.ID // the sandbox
	Log            []BuildLine

	Failure, FailedStep string
}

// BuildLine is a line of a build's log.
type BuildLine struct {
	At   time.Time
	Text string
}

// Size returns about how many bytes of memory the line takes.
func (l BuildLine) Size() int64 { return 48 + int64(len(l.Text)) }

func logSize(lines []BuildLine) (size int64) {
	for _, l := range lines {
		size += l.Size()
	}
	return size
}

// Works reports whether the build runs, and does its own work.
func (b *Build) Works() bool { return b != nil && b.Status == BuildRunning && b.Shares == "" }

// Expired reports whether ExpireBuilds would end or remove the build.
func (b *Build) Expired(now time.Time) bool {
	age := now.Sub(b.ChangedAt)
	return b.Works() && age >= BuildLease || b.Status != BuildRunning && age >= keepBuilds
}

func (b *Build) memory() int64 {
	size := imageRecordBytes*int64(1+len(b.Names)) + int64(len(b.Failure))
	if b.Works() {
		return size + MaxBuildLog
	}
	return size + logSize(b.Log)
}

func buildIsBefore(a, b *Build) bool {
	return cmp.Or(cmp.Compare(a.Owner, b.Owner), cmp.Compare(a.ID, b.ID)) < 0
}

// Build finds a build of an owner.
func (x Images) Build(owner, id string) *Build {
	b, _ := x.builds.Get(&Build{Owner: owner, ID: id})
	return b
}

// Builds iterates over the builds by owner and id.
func (x Images) Builds() iter.Seq[*Build] { return x.builds.Scan }

func (x Images) buildsOf(owner string) []*Build {
	return slices.Collect(func(yield func(*Build) bool) {
		x.builds.Ascend(&Build{Owner: owner}, func(b *Build) bool { return b.Owner == owner && yield(b) })
	})
}

// builtFrom returns a name of the newest intact image that an owner has built from a recipe.
func (x Images) builtFrom(owner, recipe string) (newest *ImageName) {
	for n := range x.NamesFrom(owner, "") {
		if n.Owner != owner {
			break
		}
		if n.Template.Recipe != recipe || newest != nil && !n.Template.BuiltAt.After(newest.Template.BuiltAt) {
			continue
		}
		if image := x.Blob(owner, n.Digest); !slices.ContainsFunc(append(x.Layers(image), image), func(b *Blob) bool { return b.Lost }) {
			newest = n
		}
	}
	return newest
}
