package state_test

import (
	"fmt"
	"slices"
	"testing"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/wait"
)

func setting(owner, name, sealed string) state.SetSecret {
	return state.SetSecret{Secret: state.Secret{Owner: owner, Name: name, Sealed: []byte(sealed)}}
}

// addSecrets stores a secret with hosts, replaces its value, and changes the rules of a task.
func addSecrets(w *world) {
	first := setting("keeper", "Token", "1")
	first.Binding = state.Binding{Hosts: []string{"a.example"}, Header: "A: {}"}
	first.Metadata, first.OnlyNew = map[string]string{"a": "b", "c": "d"}, true
	w.must(first)
	w.must(first)
	first.Sealed = []byte("again")
	wantCode(w.t, w.do(first).Err, task.CodeStale)
	w.must(setting("keeper", "TOKEN", "2"))
	others := setting("keeper", "token", "from another key")
	others.UpdatedBy = "mate"
	wantCode(w.t, w.do(others).Err, task.CodeForbidden)
	w.must(setting("keeper", "gone", "3"))
	w.must(setting("keeper", "GONE", ""))
	late := setting("keeper", "gone", "4")
	late.OnlyExisting = true
	wantCode(w.t, w.do(late).Err, task.CodeNotFound)

	for _, authority := range []task.ID{"", "ruled"} {
		id := w.submit("task-"+authority, owned("keeper"), withHostList, func(t *task.Task) { t.Spec.Authority = authority }).ID
		change := w.settingHosts(id)
		change.ReplaceRules, change.Rules = true, []task.HeaderRule{{Host: "a.example", Header: "A", Sealed: []byte("s")}}
		w.must(change)
		if got := w.must(w.settingHosts(id, "a.example")).Task.Spec.HeaderRules; (len(got) == 1) != (authority != "") {
			w.t.Errorf("a task with the authority %q has the rules %v", authority, got)
		}
	}
}

func TestANewValueKeepsTheHostsOfItsSecret(t *testing.T) {
	w := imageWorld(t)
	changed := w.sn().Secrets().Changed()
	if w.submit("unrelated"); wait.IsClosed(changed) {
		t.Error("a task has woken the watchers of secrets")
	}
	if addSecrets(w); !wait.IsClosed(changed) {
		t.Error("a secret has not woken its watchers")
	}
	for _, sn := range []*state.Snapshot{w.sn(), restored(t, w.sn())} {
		all := slices.Collect(sn.Secrets().All())
		s := sn.Secrets().Find("keeper", "token")
		const want = "Token 2 2 {[a.example] A: {} } map[a:b c:d] true"
		if got := fmt.Sprintf("%s %s %d %v %v %t", s.Name, s.Sealed, s.Version, s.Binding, s.Metadata, s.UpdatedAt.After(s.CreatedAt)); got != want || len(all) != 1 {
			t.Errorf("got %s among %d secrets, want only %s", got, len(all), want)
		}
		if sn.Secrets().Find("keepe", "token") != nil || len(slices.Collect(sn.Secrets().Of("keepe"))) > 0 {
			t.Error("another owner has the secret")
		}
	}
}

func TestEachOwnerHasItsOwnRoomForSecrets(t *testing.T) {
	w := imageWorld(t)
	var many []state.Command
	for i := range state.MaxSecrets {
		many = append(many, setting("many", fmt.Sprint(i), "1"))
	}
	w.all(many...)
	wantCode(t, w.do(setting("many", "more", "1")).Err, task.CodeTooMany)
	w.must(setting("many", "0", "2"))
	half := string(make([]byte, state.MaxSecretsBytes/2))
	w.must(setting("large", "a", half))
	w.must(setting("large", "a", half+"2"))
	wantCode(t, w.do(setting("large", "b", half)).Err, task.CodeTooMany)
}
