// Package revoked decides which unfinished work the revocation of a key stops.
//
// Such work gets no more stored secrets, identity tokens or stored registry credentials. If it uses any, it starts no
// more attempts, because a program that ran without them could succeed with a wrong result. Other work continues.
package revoked

import (
	"fmt"
	"slices"

	"ecs/control/codec"
	"ecs/control/state"
	"ecs/control/store/images/login"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/proto/api"
)

// WhyTask returns why a task can start no attempt and how to continue it, or "" if no revocation stops it.
func WhyTask(sn *state.Snapshot, t *task.Task) string {
	if !sn.KeyIsRevoked(t) {
		return ""
	}
	switch {
	case t.Batch != "":
		return explain(sn, t, retryRemedy(t.Batch))
	case hasFiles(t):
		return explain(sn, t, fmt.Sprintf("continue with its files in a copy with `ecsctl fork %s`", t.ID))
	}
	return explain(sn, t, "submit it again")
}

// whyBatch is like WhyTask, for the items of a batch.
func whyBatch(sn *state.Snapshot, b *state.Batch) string {
	if !sn.KeyIsRevoked(b.Template) {
		return ""
	}
	return explain(sn, b.Template, retryRemedy(b.ID()))
}

// WhyPrewarm is like WhyTask, for a prewarm request.
func WhyPrewarm(sn *state.Snapshot, w state.Prewarm) string {
	if !sn.KeyIsRevoked(w.Task()) {
		return ""
	}
	return explain(sn, w.Task(), "repeat the request")
}

func retryRemedy(batch task.ID) string {
	return fmt.Sprintf("run the remaining items with `ecsctl batch retry %s`", batch)
}

// explain returns "" if the task uses nothing that is withheld.
func explain(sn *state.Snapshot, t *task.Task, remedy string) string {
	needed := needs(sn, t)
	if needed == "" {
		return ""
	}
	key := access.KeyLabel(t.Submitter(), codec.KeyName(sn, t.Submitter()))
	why := fmt.Sprintf("its key %s was revoked, so it gets no more %s", key, needed)
	if _, hasTeam := access.TeamOf(t.Owner); !hasTeam {
		return why
	}
	return why + "; a team-mate can " + remedy
}

// needs names something that a task uses and that the work of a revoked key does not get, or returns "".
func needs(sn *state.Snapshot, t *task.Task) string {
	switch {
	case len(t.Spec.SecretNames()) > 0:
		return "stored secrets"
	case len(t.Spec.Identities) > 0:
		return "identity tokens"
	case t.Spec.HasAuth, t.Spec.Stored.Digest != "", hasFiles(t):
		return ""
	case login.Applies(sn, t.Owner, t.Spec.Image):
		return "stored registry credentials"
	}
	return ""
}

// hasFiles reports whether a task is a sandbox that can be forked. Such a sandbox does not pull its image again.
func hasFiles(t *task.Task) bool {
	return t.Spec.Idle && (t.Saved != nil || t.State == task.Running)
}

// WorkOf lists what the revocation of an API key or an access rule stops, whether or not it is revoked yet.
func WorkOf(sn *state.Snapshot, key string) api.WithheldWork {
	return work(sn, func(submitter string) bool { return access.Covers(key, submitter) })
}

// WorkOfPerson is like WorkOf, for the block of a person. The name must be folded.
func WorkOfPerson(sn *state.Snapshot, person string) api.WithheldWork {
	return work(sn, func(submitter string) bool { return access.IsKeyOf(person, submitter) })
}

func work(sn *state.Snapshot, isChosen func(submitter string) bool) (w api.WithheldWork) {
	isStopped := func(t *task.Task) bool { return isChosen(t.Submitter()) && needs(sn, t) != "" }
	for b := range sn.Batches() {
		if !b.Finished() && b.Timing == nil && isStopped(b.Template) {
			w.Batches = append(w.Batches, string(b.ID()))
		}
	}
	for t := range sn.Unfinished() {
		switch {
		case t.Batch != "" || !isStopped(t):
		case hasFiles(t):
			w.Sandboxes = append(w.Sandboxes, string(t.ID))
		default:
			w.Tasks = append(w.Tasks, string(t.ID))
		}
	}
	slices.Sort(w.Sandboxes)
	slices.Sort(w.Tasks)
	for request := range sn.Prewarms() {
		if isStopped(request.Task()) {
			w.Prewarms = append(w.Prewarms, request.Spec.Image)
		}
	}
	return w
}
