package tasks_test

import (
	"cmp"
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"ecs/control/state"
	"ecs/control/store/objects"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/internal/version"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

func TestResultsAreLimitedByTheClusterAndTheKey(t *testing.T) {
	const files, mib, gib = `,"outputs":["/out"]`, 1 << 20, 1 << 30
	type asked struct {
		members         string
		output, outputs api.Size // in the spec of the accepted task
		status          int      // of the refusal
		says            string
	}
	for name, tt := range map[string]struct {
		cluster, ceiling int64 // a cluster with 0 has no store
		requests         []asked
	}{
		"no store": {requests: []asked{
			{members: files, output: 64 * mib},
			{members: files + `,"max_output":"64MiB","max_outputs":"64MiB"`, output: 64 * mib, outputs: 64 * mib},
			{members: `,"max_output":"65MiB"`, status: 400, says: "/max_output must be at most 64MiB, because this cluster has no object store"},
			{members: files + `,"max_outputs":"1GiB"`, status: 400, says: "their setting object_store"},
			{members: `,"max_outputs":"1MiB"`, status: 400, says: "this task names none"},
			{members: files + `,"max_outputs":1000`, status: 400, says: "1KiB"},
		}},
		"no store, and a high ceiling": {ceiling: gib, requests: []asked{{members: files, output: 64 * mib}}},
		"no store, and a low ceiling": {ceiling: 4096, requests: []asked{
			{members: files, output: 4096, outputs: 4096},
			{members: `,"tty":true`, output: 4096},
		}},
		"a store": {cluster: 100 * gib, requests: []asked{
			{output: 64 * mib},
			{members: files, output: 64 * mib, outputs: 100 * gib},
			{members: files + `,"max_output":"100GiB","max_outputs":"5GiB"`, output: 100 * gib, outputs: 5 * gib},
			{members: `,"max_output":"5000GiB"`, status: 400, says: "/max_output must be at most 100GiB in this cluster"},
			{members: files + `,"max_outputs":"101GiB"`, status: 400, says: "their setting max_result"},
		}},
		"a small store": {cluster: 2 * mib, ceiling: gib, requests: []asked{
			{members: files + `,"max_output":"64MiB"`, output: 2 * mib, outputs: 2 * mib},
		}},
		"a store, and a ceiling": {cluster: 100 * gib, ceiling: 10 * mib, requests: []asked{
			{members: files, output: 10 * mib, outputs: 10 * mib},
			{members: files + `,"max_output":"64MiB","max_outputs":"64MiB"`, output: 10 * mib, outputs: 10 * mib},
			{members: `,"max_output":"65MiB"`, status: 403, says: "/max_output a task of this key may keep at most 10MiB of each output stream, not 65MiB"},
			{members: files + `,"max_outputs":"1GiB"`, status: 403, says: "10MiB of files, not 1GiB (an admin can change this with `ecsctl keys update ann --max-result`)"},
		}},
	} {
		var changes []func(*apitest.Config)
		if tt.cluster > 0 {
			changes = append(changes, apitest.WithMaxResult(tt.cluster))
		}
		w, key := apitest.KeyWorld(t, changes...)
		ann := key(access.Key{ID: "ann", Ceilings: access.Ceilings{Result: tt.ceiling}})
		for _, r := range tt.requests {
			spec := `{"image":"a:1"` + r.members + `}`
			for path, body := range map[string]string{"/v2/tasks": spec, "/v2/batches": `{"task":` + spec + "}\n{}"} {
				a := w.Do(http.MethodPost, path, body, append([]string{"User-Agent", "curl"}, ann...)...)
				var got struct{ Spec api.Spec } // a refusal has none
				if err := json.Unmarshal(a.Body, &got); err != nil || a.Status != cmp.Or(r.status, http.StatusAccepted) ||
					!strings.Contains(string(a.Body), r.says) || got.Spec.MaxOutput != r.output || got.Spec.MaxOutputs != r.outputs {
					t.Errorf("%s, %s: got %d %s, want %+v", name, body, a.Status, a.Body, r)
				}
			}
		}
	}
}

func TestANodeThatIsBehindAllowsLargeResults(t *testing.T) {
	for _, members := range []string{`"outputs":["/out"]`, `"max_output":"1GiB"`} {
		w := apitest.NewWorld(t, apitest.BeforeUpgrade, apitest.WithMaxResult(1<<30))
		w.OnSync = func() { w.Apply(state.UseLogVersion{LogVersion: version.Log}) }
		a := w.Do(http.MethodPost, "/v2/tasks", `{"image":"a:1",`+members+`}`, "User-Agent", "curl")
		if s := w.Task(a).Spec; max(s.MaxOutput, s.MaxOutputs) != 1<<30 {
			t.Errorf("%s: got %d %s, want a limit of 1GiB", members, a.Status, a.Body)
		}
	}
}

func TestLargeResultsWaitForTheUpgrade(t *testing.T) {
	w := apitest.NewWorld(t, apitest.BeforeUpgrade, apitest.WithMaxResult(1<<30))
	if a := w.Do(http.MethodPost, "/v2/tasks", `{"image":"a:1","max_output":"1GiB"}`); !strings.Contains(string(a.Body), "upgrade finalize") {
		t.Errorf("got %d %s, want a refusal that names the upgrade", a.Status, a.Body)
	}
	submit := func() api.Task {
		return w.Task(w.Do(http.MethodPost, "/v2/tasks", `{"image":"a:1","outputs":["/out"]}`, api.HeaderIdempotencyKey, "k"))
	}
	before := submit()
	w.Apply(state.UseLogVersion{LogVersion: version.Log})
	if after := submit(); before.Spec.MaxOutputs != 0 || after.ID != before.ID {
		t.Errorf("got %s with max_outputs %s, and after the upgrade %s", before.ID, before.Spec.MaxOutputs, after.ID)
	}
}

func TestARequestIsRepeatedAfterMaxResultWasLowered(t *testing.T) {
	var store *objects.Store
	w := apitest.NewWorld(t, apitest.WithMaxResult(2<<30), func(cfg *apitest.Config) { store = cfg.Objects })
	submit := func(key string) apitest.Answer {
		return w.Do(http.MethodPost, "/v2/tasks", `{"image":"a:1","max_output":"2GiB"}`, api.HeaderIdempotencyKey, key)
	}
	first := w.Task(submit("k"))
	store.Configure("", 1<<30)
	if again := submit("k"); w.Task(again).ID != first.ID {
		t.Errorf("got %d %s, want task %s", again.Status, again.Body, first.ID)
	}
	w.Problem(submit("another"), http.StatusBadRequest, api.CodeInvalidTask)
}

func TestAnswersSayWhetherAResultIsStored(t *testing.T) {
	w := apitest.BatchWorld(t)
	b := w.Batch(w.Do(http.MethodPost, "/v2/batches", apitest.BatchOf(3)))
	for i, tt := range []struct {
		result     task.Result
		json, page string
	}{
		{task.Result{Outputs: &task.Outputs{Stored: "name"}}, `"stored":true`, "In the object store"},
		{task.Result{NotStored: "it is down"}, `"stored":false,"not_stored_because":"it is down"`, "Only on a node so far: it is down"},
	} {
		id := w.Item(b, i).ID
		tt.result.Outcome, tt.result.HasExit = task.Exited, true
		w.Finish(w.Start(id), tt.result)
		for _, path := range []string{"/v2/tasks/" + string(id), "/v2/batches/" + b.ID + "/results"} {
			if a := w.Do(http.MethodGet, path, ""); !strings.Contains(string(a.Body), tt.json) {
				t.Errorf("%s: got %s, want %s", path, a.Body, tt.json)
			}
		}
		w.Shows(w.SignedIn(apitest.Alice).Get("/ui/tasks/"+string(id)), http.StatusOK, tt.page)
	}
}

func TestReleasedClientsGetNoMoreFilesThanTheyCanFetch(t *testing.T) {
	w := apitest.NewWorld(t, apitest.WithMaxResult(1<<30))
	released := w.Task(w.Do(http.MethodPost, "/v2/tasks", `{"image":"a:1","outputs":["/out"]}`))
	if released.Spec.MaxOutputs != api.MaxOutputs {
		t.Errorf("a released client: got a limit of %s, want 64MiB", released.Spec.MaxOutputs)
	}
	current, err := w.Client().Submit(t.Context(), api.TaskRequest{Image: "a:1", Outputs: []string{"/out"}}, api.SubmitOptions{})
	if err != nil || current.Spec.MaxOutputs != 1<<30 {
		t.Errorf("the current client: got %+v, %v, want a limit of 1GiB", current, err)
	}
}
