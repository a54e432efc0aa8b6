package task

import (
	"slices"
	"strings"
	"time"
)

// Blame says whether the task or the node has caused a failed start. An agent sets a Blame only if it is certain that
// the attempt's program has not started.
type Blame string

// These are the values of Blame. Blame is empty if the program may have started. It is also empty in the reports of
// agents before release 1.4.0.
const (
	// BlameTask means that every node would fail in the same way.
	BlameTask Blame = "task"
	// BlameNode means that another node may succeed.
	BlameNode Blame = "node"
	// BlameDisk means that the node was short of disk space, or that a data set was not available, so another node may
	// succeed. Unlike BlameNode, it does not make the leader keep similar tasks off the node.
	BlameDisk Blame = "disk"
	// BlameSource means that the image's registry or the object store is failing, throttling or unreachable, as far as
	// this node can tell. Another node may succeed now, and any node may succeed later.
	BlameSource Blame = "source"
	// BlameAddress means that the image's host has a private IP address, and no registry responds there. The node has
	// never seen a registry at that host, so either the registry is down or the task names a wrong host.
	BlameAddress Blame = "address"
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

// PassedOn returns the attempts that have just failed to start the task's program, oldest first. Each of them was
// "passed on": the task was queued again at once, for another node.
//
// The result holds only the consecutive attempts of this kind at the end of the task's history. Any other ended attempt
// breaks the series, and so does an attempt that was followed by a retry delay or was returned. An attempt that is
// still in progress is ignored.
func (t *Task) PassedOn() []Attempt {
	ended := t.Attempts
	if t.Live() != nil {
		ended = ended[:len(ended)-1]
	}
	first := len(ended)
	for first > 0 && ended[first-1].PassedOn && ended[first-1].RetryAt.IsZero() && !ended[first-1].Returned() {
		first--
	}
	return ended[first:]
}

// Work describes a group of similar tasks. If a node fails to start one of these tasks, the leader can keep the whole
// group off that node.
//
// All tasks of a Work have the same owner. Otherwise a user could keep other owners' tasks off a node, by running a
// registry that makes starts fail on purpose.
type Work struct {
	Owner string
	// At most one of Registry and Image is set. If neither is set, the Work includes tasks with any image.
	Registry string   // If Registry is set, the Work includes only tasks whose image is in this registry.
	Image    string   // If Image is set, the Work includes only tasks whose Spec.PinnedImage equals it.
	Features Features // The Work includes only tasks that need all of these features.
}

// WorkOf takes a task t that has failed to start on a node with outcome o. It returns the group of tasks that are
// likely to fail on that node too. For example, if the registry was unavailable, the group is all tasks of the same
// owner that use this registry.
func WorkOf(t *Task, o Outcome) Work {
	switch {
	case o.OfRegistry():
		return Work{Owner: t.Owner, Registry: t.Spec.Registry()}
	case o == Interrupted || o == StartFailed:
		return Work{Owner: t.Owner, Image: t.Spec.PinnedImage(), Features: t.Features() &^ featureDiskLimit}
	}
	return Work{Owner: t.Owner, Image: t.Spec.PinnedImage()}
}

// Includes reports whether t is one of the tasks that w describes.
func (w Work) Includes(t *Task) bool {
	return w.Owner == t.Owner && (w.Registry == "" || w.Registry == t.Spec.Registry()) &&
		(w.Image == "" || w.Image == t.Spec.PinnedImage()) && (w.Features == 0 || w.Features&^t.Features() == 0)
}

// DefaultRegistry is the placeholder for the registry of an image whose name contains no host. The actual registry is a
// setting of each agent.
const DefaultRegistry = "default"

// Registry returns the host in the image's name, or DefaultRegistry if the name contains no host.
func (s *Spec) Registry() string {
	if host, _, found := strings.Cut(s.PinnedImage(), "/"); found && (strings.ContainsAny(host, ".:") || host == "localhost") {
		return host
	}
	return DefaultRegistry
}

// SetAside records that the leader avoids a node for a group of similar tasks. The record is made when the node fails
// to start a task, and another node then starts the same task. The embedded Work defines the group, for example all
// tasks of one owner that use the same image.
//
// The node gets no tasks of that group while other nodes can run them. From time to time it gets a single task as a
// trial, to see whether it has recovered. The times in the record come from the leader's wall clock.
type SetAside struct {
	Work
	Outcome Outcome
	Reason  string
	Since   time.Time
	TrialAt time.Time // TrialAt is when the node may get its next trial task.
	Trials  int       // Trials counts the trial tasks that the node has failed to start.
}

// Expires returns when the leader drops this record and stops avoiding the node. Each trial task that the node gets
// postpones that time.
//
// The record expires sooner if no trial has failed yet. The node has then failed only once, and the cause may have been
// temporary. Such a record is usually gone before the monitoring alert ECSAgentSetAside fires, which takes 5 minutes.
func (s *SetAside) Expires() time.Time {
	if s.Trials == 0 {
		return s.TrialAt.Add(3 * time.Minute)
	}
	return s.TrialAt.Add(30 * time.Minute)
}

// SetAsideFor reports whether the leader should avoid placing t on the node, because the node has failed to start a
// similar task. A similar task has the same owner and, depending on the failure, the same image or the same registry.
func (n *Node) SetAsideFor(t *Task) bool {
	return slices.ContainsFunc(n.SetAside, func(s SetAside) bool { return s.Includes(t) })
}
