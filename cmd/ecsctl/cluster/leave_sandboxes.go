package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/task"
	"ecs/ops/drain"
	"ecs/proto/api"
)

// sandboxWatch tells an operator what becomes of the sandboxes of an agent that leaves.
type sandboxWatch struct {
	client  *api.Client
	say     func(string)
	present map[string]*watched // the sandboxes that were on it at the last look, by id
	unsaved int
}

// watched is a sandbox on the leaving agent.
type watched struct {
	attempt int
	failure string // its pause_error at the last look
	told    bool   // failure was printed
}

// watchSandboxes notes the sandboxes of a node before it is asked to leave, because they may be gone a moment later.
func watchSandboxes(ctx context.Context, client *api.Client, node string, say func(string)) (*sandboxWatch, error) {
	w := &sandboxWatch{client: client, say: func(text string) { say(cli.Cell(text)) }, present: make(map[string]*watched)}
	n, err := client.Node(ctx, node)
	if p, ok := errors.AsType[*api.Problem](err); ok && p.Status < http.StatusInternalServerError {
		return w, nil // it is no agent, or the request to leave says what is wrong
	}
	if err != nil {
		return nil, err
	}
	return w, w.look(ctx, n.ID)
}

// look prints what has changed on the node with that id.
func (w *sandboxWatch) look(ctx context.Context, node string) error {
	all, err := drain.Sandboxes(ctx, w.client, node)
	if err != nil {
		return err
	}
	gone := maps.Clone(w.present)
	for _, t := range all {
		delete(gone, t.ID)
		if s := w.present[t.ID]; s == nil {
			w.present[t.ID] = &watched{attempt: t.Attempts[len(t.Attempts)-1].Number, failure: t.PauseError}
			if t.PauseError != "" { // the same failure again would not show before the sandbox has ended
				w.say(fmt.Sprintf("sandbox %s of %s is at risk, because its last save has failed: %s", t.ID, t.Owner, t.PauseError))
			}
		} else if t.PauseError != s.failure && t.PauseError != "" {
			s.failure, s.told = t.PauseError, true
			w.say(task.UnsavedText(t.ID, t.Owner, s.failure))
		}
	}
	for _, id := range slices.Sorted(maps.Keys(gone)) {
		t, err := w.client.Get(ctx, id)
		if err != nil && !errors.Is(err, &api.Problem{Code: api.CodeNotFound}) {
			return err
		}
		if err != nil || w.conclude(t, gone[id]) {
			delete(w.present, id)
		}
	}
	return nil
}

// conclude prints how a sandbox has left the node. It returns false if it has not yet.
func (w *sandboxWatch) conclude(t *api.Task, s *watched) bool {
	i := slices.IndexFunc(t.Attempts, func(a api.Attempt) bool { return a.Number == s.attempt })
	switch {
	case i < 0 || t.Attempts[i].Saved: // only after many saves is an attempt no longer listed
		w.say(task.MovedText(t.ID, t.Owner))
	case t.Attempts[i].Outcome == "":
		return t.Stopping != ""
	case t.Attempts[i].Outcome == api.OutcomeNodeLost && (t.Paused != nil || t.Outcome == api.OutcomeNodeLost):
		if w.unsaved++; !s.told {
			w.say(task.UnsavedText(t.ID, t.Owner, cmp.Or(t.PauseError, "its agent or the cluster is too old for moves, or the agent has lost contact")))
		}
	}
	return true
}
