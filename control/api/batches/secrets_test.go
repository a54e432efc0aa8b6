package batches_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"ecs/control/state"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

const withSecrets = `{"task":{"image":"a:1","env":["A=1","B=1"],"secret_env":["S=1","T=1"]}}` + "\n" + `{"secret_env":["A=hunter2","S=hunter2"]}` + "\n{}"

func TestAnItemShowsOnlyTheNamesOfItsSecrets(t *testing.T) {
	w := apitest.BatchWorld(t)
	b := w.Batch(w.Do(http.MethodPost, "/v2/batches", withSecrets, api.HeaderIdempotencyKey, "k"))
	for index, want := range [][]string{{"B=1", "T", "A", "S"}, {"A=1", "B=1", "S", "T"}} {
		a := w.Do(http.MethodGet, "/v2/tasks/"+string(w.Item(b, index).ID), "")
		if s := apitest.DecodeAs[api.Task](t, a).Spec; !slices.Equal(slices.Concat(s.Env, s.SecretEnv), want) || strings.Contains(string(a.Body), "hunter2") {
			t.Errorf("item %d: got %s, want %q", index, a.Body, want)
		}
	}
	other := strings.Replace(withSecrets, "hunter2", "hunter3", 1)
	w.Problem(w.Do(http.MethodPost, "/v2/batches", other, api.HeaderIdempotencyKey, "k"), http.StatusConflict, api.CodeKeyConflict)

	for item, want := range map[string]string{
		`{"secret_env":["hunter2"]}`:                 "/items/0/secret_env/0",
		`{"secret_env":{"A":"hunter2"}}`:             "must be an array",
		`{"secret_env":["A=hunter2"],"env":["A=1"]}`: "same name as a secret variable",
	} {
		a := w.Do(http.MethodPost, "/v2/batches", apitest.BatchHead+item)
		if body := string(a.Body); a.Status != http.StatusBadRequest || !strings.Contains(body, want) || strings.Contains(body, "hunter2") {
			t.Errorf("%s: got %d %s, want %q", item, a.Status, body, want)
		}
	}
}

// An older leader would start the items without their secrets.
func TestTheSecretsOfItemsNeedTheirLogVersion(t *testing.T) {
	w := apitest.NewWorld(t, apitest.BeforeUpgrade)
	w.Apply(state.UseLogVersion{LogVersion: state.LogVersionItemSecrets - 1})
	w.ProblemSays(w.Do(http.MethodPost, "/v2/batches", withSecrets), http.StatusConflict, api.CodeUpgrade, "secrets for each item")
}
