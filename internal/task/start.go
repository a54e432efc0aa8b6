package task

import (
	"slices"
	"strings"
	"time"
)

// Blame is an agent's statement that the program of an attempt has certainly not started. Its value says where the
// cause may lie.
type Blame string

// These are the values of Blame. Blame is empty if the program may have started. It is also empty in the reports of
// agents before release 1.4.0.
const (
	// BlameTask means that every node would fail in the same way.
	BlameTask Blame = "task"
	// BlameNode means that another node may succeed.
	BlameNode Blame = "node"
	// BlameDisk is like BlameNode, but the node was short of disk space. The failure therefore does not show that the
	// node is unable to start this kind of task.
	BlameDisk Blame = "disk"
)

// NeverStarted reports whether the program of the attempt has certainly not started.
func (r *Result) NeverStarted() bool {
	return r.Blame != "" || r.Outcome.LikelyMistake() || r.Outcome.OfRegistry()
}

// LikelyMistake reports whether the outcome is a failed start that is usually the caller's mistake, such as a
// misspelled name.
func (o Outcome) LikelyMistake() bool {
	return o == ImageNotFound || o == ImageDenied || o == ImageInvalid || o == StartFailed
}

// OfRegistry reports whether the outcome is a failed start that concerns a whole registry rather than a single image.
func (o Outcome) OfRegistry() bool { return o == ImageUnavailable || o == PullTimedOut }

// PassedOn returns the task's latest run of consecutive ended attempts that were passed on to another node (see
// Attempt.PassedOn). The oldest attempt comes first. Attempts from before the task was last resumed are not included.
func (t *Task) PassedOn() []Attempt {
	ended := t.Attempts
	if t.Live() != nil {
		ended = ended[:len(ended)-1]
	}
	first := len(ended)
	for first > 0 && ended[first-1].PassedOn && ended[first-1].RetryAt.IsZero() {
		first--
	}
	return ended[first:]
}

// Work describes a kind of task that a node can fail to start. A Work always belongs to one owner, because a caller who
// runs a registry can make starts fail on any node. The failures of one owner's tasks must therefore not count as
// evidence about the tasks of another owner.
type Work struct {
	Owner string
	// At most one of Registry and Image is set. If neither is set, the Work includes tasks with any image.
	Registry string   // Registry is compared with the result of Spec.Registry.
	Image    string   // Image is compared with the result of Spec.PinnedImage.
	Features Features // The Work includes only tasks that need all of these features.
}

// WorkOf returns the kind of task that a node may be unable to start, given that t has failed to start there with
// outcome o.
func WorkOf(t *Task, o Outcome) Work {
	switch {
	case o.OfRegistry():
		return Work{Owner: t.Owner, Registry: t.Spec.Registry()}
	case o == Interrupted || o == StartFailed:
		return Work{Owner: t.Owner, Image: t.Spec.PinnedImage(), Features: t.Features()}
	}
	return Work{Owner: t.Owner, Image: t.Spec.PinnedImage()}
}

// Includes reports whether the task is of this kind.
func (w Work) Includes(t *Task) bool {
	return w.Owner == t.Owner && (w.Registry == "" || w.Registry == t.Spec.Registry()) &&
		(w.Image == "" || w.Image == t.Spec.PinnedImage()) && (w.Features == 0 || w.Features&^t.Features() == 0)
}

// DefaultRegistry stands for the registry of image names that contain no host. Each agent has its own setting for which
// registry that is.
const DefaultRegistry = "default"

// Registry returns the host in the image's name, or DefaultRegistry if the name contains no host.
func (s *Spec) Registry() string {
	if host, _, found := strings.Cut(s.PinnedImage(), "/"); found && (strings.ContainsAny(host, ".:") || host == "localhost") {
		return host
	}
	return DefaultRegistry
}

// SetAside records that a node has failed to start a task which another node then started. The node gets no tasks of
// this kind while other nodes can run them, except for one task at a time as a trial. The times in the record come from
// the leader's wall clock.
type SetAside struct {
	Work
	Outcome Outcome
	Reason  string
	Since   time.Time
	TrialAt time.Time // TrialAt is when the next trial is due.
	Trials  int       // Trials counts the trials that have failed.
}

// Expires returns when the record is dropped if no task arrives for a trial. A single failure may have been temporary,
// so a record without failed trials is dropped before the alert ECSAgentSetAside fires.
func (s *SetAside) Expires() time.Time {
	if s.Trials == 0 {
		return s.TrialAt.Add(3 * time.Minute)
	}
	return s.TrialAt.Add(30 * time.Minute)
}

// SetAsideFor reports whether the node is set aside for work that includes the task.
func (n *Node) SetAsideFor(t *Task) bool {
	return slices.ContainsFunc(n.SetAside, func(s SetAside) bool { return s.Includes(t) })
}
