package login

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"ecs/control/api/route"
	"ecs/control/auth/idtoken"
	"ecs/control/auth/revoked"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/proto/api"
)

const (
	// gcloudAudience is the audience of all ID tokens that gcloud prints for people.
	gcloudAudience = "32555940559.apps.googleusercontent.com"
	// changeWithin limits a change that does not end with its request.
	changeWithin = 30 * time.Second
)

// setRule serves PUT /v2/access/rules/{name}.
func (h *Resource) setRule(w http.ResponseWriter, r *route.Request) error {
	k, err := route.Parse(r, parseRule)
	if err != nil {
		return err
	}
	k.ID, k.Name, k.CreatedBy = route.RandomHex()[:access.RuleIDLength], r.PathValue("name"), r.Caller.Key
	if err := access.CheckTeam(k.Name); err != nil {
		return route.BadParameter("name", err.Error())
	}
	r.Details = []slog.Attr{slog.Any("terms", renderRule(&k).AccessTerms)}
	if err := idtoken.CheckRule(k.Rule, h.ownIssuer()); err != nil {
		return route.Refusal(api.CodeInvalidTask, err.Error())
	}
	if err := h.needLogVersion(r); err != nil {
		return err
	}
	old := ruleNamed(h.State.Snapshot(), k.Name)
	var withheld api.WithheldWork
	if old != nil && !old.GrantsSame(&k) {
		withheld = revoked.WorkOf(h.State.Snapshot(), old.ID)
		if err := h.protectWork(r, old, withheld); err != nil {
			return err
		}
	}
	if err := h.changeEvenOwnAccess(r, state.PutAccessRule{Key: k}, "store the access rule "+k.Name); err != nil {
		return err
	}
	stored := ruleNamed(h.State.Snapshot(), k.Name)
	if stored == nil {
		return route.Refusal(api.CodeStale, "somebody has just removed the rule")
	}
	answer := renderRule(stored)
	if old != nil && old.ID != stored.ID {
		answer.Replaced, answer.Withheld = old.ID, withheld
	}
	r.Details = append(r.Details, slog.String("key", answer.Key), slog.String("replaced", answer.Replaced))
	if k.Rule.Audience == gcloudAudience {
		w.Header().Set(api.HeaderNotice, "all of gcloud's tokens for people have this audience, so any other service "+
			"to which a person sends one can log in as that person for up to an hour")
	}
	return route.WriteJSON(w, http.StatusOK, answer)
}

// protectWork refuses to replace a rule if that would stop schedules or other work, unless the caller has confirmed it.
// Changing the rule back would not restart them.
func (h *Resource) protectWork(r *route.Request, old *access.Key, withheld api.WithheldWork) error {
	confirmed, err := r.Bool("replace")
	if err != nil || confirmed {
		return err
	}
	schedules := 0
	for s := range h.State.Snapshot().Schedules().All() {
		if access.Covers(old.ID, s.Input.Template.Submitter()) {
			schedules++
		}
	}
	var stopped []string
	if schedules > 0 {
		stopped = append(stopped, fmt.Sprintf("its people's schedules (%d) until they adopt them", schedules))
	}
	if withheld.Count() > 0 {
		const text = "its people's work that uses stored secrets, identity tokens or registry credentials (%d)"
		stopped = append(stopped, fmt.Sprintf(text, withheld.Count()))
	}
	if stopped == nil {
		return nil
	}
	const text = "the rule exists with other terms, and changing it would stop %s; " +
		"to admit more people, add a rule with another name, and to change this one, add --replace"
	return route.Refusal(api.CodeInvalidTask, fmt.Sprintf(text, strings.Join(stopped, ", and ")))
}

func ruleNamed(sn *state.Snapshot, name string) *access.Key {
	for k := range sn.AccessRules() {
		if k.Name == name {
			return k
		}
	}
	return nil
}

// block serves POST /v2/access/blocks.
func (h *Resource) block(w http.ResponseWriter, r *route.Request) error {
	b, err := route.Parse(r, parseBlock)
	if err != nil {
		return err
	}
	if err := h.State.Sync(r.Context()); err != nil {
		return err
	}
	var withheld api.WithheldWork
	if !b.Stopped { // The batches may have ended by the time of the answer.
		withheld = revoked.WorkOfPerson(h.State.Snapshot(), b.Person)
	}
	if err := h.setBlock(r, b); err != nil {
		return err
	}
	for stored := range h.State.Snapshot().Blocks() {
		if stored.Person == b.Person {
			b = *stored
		}
	}
	answer := renderBlock(&b)
	if withheld.Count() > 0 {
		answer.Withheld = &withheld
	}
	return route.WriteJSON(w, http.StatusOK, answer)
}

// unblock serves DELETE /v2/access/blocks.
func (h *Resource) unblock(w http.ResponseWriter, r *route.Request) error {
	person := r.Query.Get("person")
	if err := checkPerson(person); err != nil {
		return route.BadParameter("person", err.Error())
	}
	return route.NoContent(w, h.setBlock(r, access.Block{Person: access.FoldName(person), Lifted: true}))
}

func (h *Resource) setBlock(r *route.Request, b access.Block) error {
	r.Details = []slog.Attr{slog.String("blocked_person", b.Person), slog.Bool("stop", b.Stopped)}
	if err := h.needLogVersion(r); err != nil {
		return err
	}
	b.ChangedBy = r.Caller.Key
	return h.changeEvenOwnAccess(r, state.SetBlock{Block: b}, "change the block of a person")
}

// needLogVersion refuses a change that control nodes of earlier releases would not understand.
func (h *Resource) needLogVersion(r *route.Request) error {
	if err := h.State.Sync(r.Context()); err != nil {
		return err
	}
	if h.State.Snapshot().LogVersion() < state.LogVersionAccessRules {
		return state.ErrLogVersionPending("an access rule or a block")
	}
	return nil
}

// changeEvenOwnAccess commits a command that may end the caller's credential. That cancels the request's context, but
// the caller must still get the answer.
func (h *Resource) changeEvenOwnAccess(r *route.Request, c state.Command, what string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), changeWithin)
	defer cancel()
	return h.Change(ctx, c, what)
}

// list serves GET /v2/access.
func (h *Resource) list(w http.ResponseWriter, r *route.Request) error {
	if err := h.State.Sync(r.Context()); err != nil {
		return err
	}
	sn := h.State.Snapshot()
	answer := api.Access{Rules: []api.AccessRule{}, People: peopleWithWork(sn, h.Now()), Blocks: []api.PersonBlock{}}
	for k := range sn.AccessRules() {
		answer.Rules = append(answer.Rules, renderRule(k))
	}
	slices.SortFunc(answer.Rules, func(a, b api.AccessRule) int { return cmp.Compare(a.Name, b.Name) })
	for b := range sn.Blocks() {
		if !b.Lifted {
			answer.Blocks = append(answer.Blocks, renderBlock(b))
		}
	}
	return route.WriteJSON(w, http.StatusOK, answer)
}

// peopleWithWork finds the people by what they have submitted, because logins are not stored.
func peopleWithWork(sn *state.Snapshot, now time.Time) []api.PersonWork {
	byKey := map[string]*api.PersonWork{}
	count := func(t *task.Task, add func(*api.PersonWork)) {
		key := t.Submitter()
		rule, person, ok := access.SplitPersonKey(key)
		if !ok {
			return
		}
		if byKey[key] == nil {
			team, _ := access.TeamOf(t.Owner)
			byKey[key] = &api.PersonWork{Person: person, Key: key, Team: team, Revoked: true}
			if k := sn.Key(key); k != nil {
				byKey[key].Rule, byKey[key].Revoked = sn.Key(rule).Name, !k.ValidAt(now)
			}
		}
		add(byKey[key])
	}
	for t := range sn.Unfinished() {
		if t.Batch == "" {
			count(t, func(p *api.PersonWork) { p.Tasks++ })
		}
	}
	for b := range sn.Batches() {
		if !b.Finished() {
			count(b.Template, func(p *api.PersonWork) { p.Batches++ })
		}
	}
	for s := range sn.Schedules().All() {
		count(s.Input.Template, func(p *api.PersonWork) { p.Schedules = append(p.Schedules, s.Name) })
	}
	people := []api.PersonWork{}
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		people = append(people, *byKey[key])
	}
	return people
}
