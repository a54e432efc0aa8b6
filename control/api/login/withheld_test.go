package login_test

import (
	"slices"
	"testing"

	"ecs/control/auth/revoked"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

func TestRemovingAccessStopsWorkThatUsesSecrets(t *testing.T) {
	for name, remove := range map[string]func(*world) api.WithheldWork{
		"block": func(w *world) api.WithheldWork {
			return *succeeds[api.PersonBlock](w, "POST", "/v2/access/blocks", `{"person":"ANN@example.com"}`, boss...).Withheld
		},
		"revoke": func(w *world) api.WithheldWork {
			return succeeds[api.Key](w, "DELETE", "/v2/keys/"+w.staff.Key, "", boss...).Dependents.Withheld
		},
		"change": func(w *world) api.WithheldWork {
			narrower := w.issuer.Rule(`"claims":{"email":"` + bob + `"}`)
			w.Want(400, "uses stored secrets", "PUT", "/v2/access/rules/staff", narrower, boss...)
			return w.allow("staff?replace=true", narrower).Withheld
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			c := as(w.logIn(ann))
			w.Want(200, "", "PUT", "/v2/secrets/TOKEN", `{"value":"x"}`, c...)
			needy := succeeds[api.Task](w, "POST", "/v2/tasks", apitest.BodyV2(`"secrets":["TOKEN"]`), c...).ID
			plain := succeeds[api.Task](w, "POST", "/v2/tasks", apitest.Hello, c...).ID
			isStopped := func(id string) bool { return revoked.WhyTask(w.Snapshot(), w.Snapshot().Task(task.ID(id))) != "" }
			if isStopped(needy) {
				t.Error("the task is stopped although its key is valid")
			}
			if got := remove(w); !slices.Equal(got.Tasks, []string{needy}) || !isStopped(needy) || isStopped(plain) {
				t.Errorf("got %+v, want only %s to be listed and stopped", got, needy)
			}
		})
	}
}

func TestLiftingABlockDoesNotHelpEarlierWork(t *testing.T) {
	w := newWorld(t)
	submit := func() *task.Task {
		id := succeeds[api.Task](w, "POST", "/v2/tasks", apitest.Hello, as(w.logIn(ann))...).ID
		return w.Snapshot().Task(task.ID(id))
	}
	earlier := submit()
	succeeds[api.PersonBlock](w, "POST", "/v2/access/blocks", `{"person":"ANN@example.com"}`, boss...)
	w.Want(204, "", "DELETE", "/v2/access/blocks?person="+ann, "", boss...)
	later := submit()
	if !w.Snapshot().KeyIsRevoked(earlier) {
		t.Error("the task from before the block gets secrets again")
	}
	if w.Snapshot().KeyIsRevoked(later) {
		t.Error("the task from after the block gets no secrets")
	}
}
