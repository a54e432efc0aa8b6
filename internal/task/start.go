package task

import (
	"slices"
	"strings"
	"time"
)

// Blame is an agent's statement that the program of an attempt has certainly not started, and where the cause may lie.
type Blame string

// The values of Blame. It is empty if the program may have started, and in the reports of agents before release 1.4.0.
const (
	BlameTask Blame = "task" // every node would fail in the same way
	BlameNode Blame = "node" // another node may succeed
	BlameDisk Blame = "disk" // like BlameNode, but the node's disk was short, which says nothing about this kind of task
)

// NeverStarted reports whether the program of the attempt has certainly not started.
func (r *Result) NeverStarted() bool {
	return r.Blame != "" || r.Outcome.LikelyMistake() || r.Outcome.OfRegistry()
}

// LikelyMistake reports whether the outcome is a failed start that the caller has usually caused, as by a misspelled name.
func (o Outcome) LikelyMistake() bool {
	return o == ImageNotFound || o == ImageDenied || o == ImageInvalid || o == StartFailed
}

// OfRegistry reports whether the outcome is a failed start that concerns a registry, and not one of its images.
func (o Outcome) OfRegistry() bool { return o == ImageUnavailable || o == PullTimedOut }

// PassedOn returns the newest ended attempts in a row that have Attempt.PassedOn, the oldest first. A resume begins a new row.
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

// Work is a kind of tasks that a node can fail to start. It always belongs to one owner. A caller who runs a registry can make
// any node fail, so what happens to the tasks of one owner must prove nothing about those of another.
type Work struct {
	Owner string
	// At most one of Registry and Image is set. With neither, the work has all images.
	Registry string   // see Spec.Registry
	Image    string   // see Spec.PinnedImage
	Features Features // the tasks need at least these
}

// WorkOf returns the work that is in doubt on a node where the task's start has failed with that outcome.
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

// DefaultRegistry stands for the registry of names that have none, which is a setting of each agent.
const DefaultRegistry = "default"

// Registry returns the host in the name of the image, or DefaultRegistry.
func (s *Spec) Registry() string {
	if host, _, found := strings.Cut(s.PinnedImage(), "/"); found && (strings.ContainsAny(host, ".:") || host == "localhost") {
		return host
	}
	return DefaultRegistry
}

// SetAside records that a node has failed to start a task which another node then started. The node gets no such work while
// other nodes can do it, except for one task at a time as a trial. Its times are by the leader's wall clock.
type SetAside struct {
	Work
	Outcome Outcome
	Reason  string
	Since   time.Time
	TrialAt time.Time // when the next trial is due
	Trials  int       // how many have failed
}

// Expires returns when the record is dropped because no task has come for a trial. A single failure may have been a passing
// one, so it is dropped before the alert ECSAgentSetAside fires.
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
