package batches_test

import (
	"context"
	"encoding/base64"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"ecs/control/batch"
	"ecs/control/cluster/settings"
	"ecs/control/codec"
	"ecs/control/place"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/pki/seal"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

func results(w *apitest.World, b api.Batch, query string) api.BatchResults {
	w.T.Helper()
	return apitest.DecodeAs[api.BatchResults](w.T, w.Do(http.MethodGet, "/v2/batches/"+b.ID+"/results"+query, ""))
}

// endItem runs an item on the node, and has it print its last argument.
func endItem(w *apitest.World, b api.Batch, index, code int) {
	w.T.Helper()
	t, epoch := w.Item(b, index), w.Snapshot().Node("a1").Epoch
	w.Apply(state.Place{Decisions: []state.Decision{{Task: t.ID, Attempt: 1, Node: "a1", Epoch: epoch}}})
	out := []byte(t.Spec.Command[len(t.Spec.Command)-1])
	result := task.Result{Outcome: task.Exited, HasExit: true, ExitCode: code, Stdout: task.Stream{Head: out, Bytes: int64(len(out)), Kept: int64(len(out))}}
	if err := w.Apply(state.Finish{AttemptID: task.AttemptID{Task: t.ID, Attempt: 1, Epoch: epoch}, Result: result}).Err; err != nil {
		w.T.Fatal(err)
	}
}

func indexes(page api.BatchResults) (list []int) {
	for _, r := range page.Results {
		list = append(list, r.OriginalIndex)
	}
	return list
}

func TestResultsComeInTheOrderOfTheirEnds(t *testing.T) {
	w := apitest.BatchWorld(t)
	b := w.Batch(w.Do(http.MethodPost, "/v2/batches", apitest.BatchOf(4)))
	w.Problem(w.Do(http.MethodPost, "/v2/batches/"+b.ID+"/retry", ""), http.StatusConflict, api.CodeNothingToRetry)
	endItem(w, b, 2, 0)
	endItem(w, b, 3, 7)
	endItem(w, b, 0, 1)
	if page := results(w, b, "?limit=2"); !slices.Equal(indexes(page), []int{2, 3}) || page.Next != 2 || page.Results[1].Stdout.Data != "3" || *page.Results[1].ExitCode != 7 {
		t.Errorf("the first page: got %+v", page)
	}
	if page := results(w, b, "?unsuccessful=true"); !slices.Equal(indexes(page), []int{3, 0}) || page.Counts != (api.BatchCounts{Items: 4, Waiting: 1, Succeeded: 1, Failed: 2}) {
		t.Errorf("the failures: got %+v", page)
	}
	if page := results(w, b, "?after=3&wait=1ms"); len(page.Results) != 0 || page.Next != 3 {
		t.Errorf("after the last: got %+v", page)
	}
	w.Problem(w.Do(http.MethodGet, "/v2/batches/"+b.ID+"/results?after=4", ""), http.StatusBadRequest, api.CodeBadRequest)
	if got := w.Batch(w.Do(http.MethodGet, "/v2/batches/"+b.ID, "")); got.WaitingBecause == "" {
		t.Errorf("got %+v, want the reason why item 1 waits", got)
	}

	var ending sync.WaitGroup
	ending.Go(func() { endItem(w, b, 1, 0) })
	if page := results(w, b, "?after=3&wait=1m"); !slices.Equal(indexes(page), []int{1}) || page.Next != 4 {
		t.Errorf("waiting for the last: got %+v", page)
	}
	ending.Wait()

	w.Apply(state.Forget{Tasks: []task.ID{w.Item(b, 3).ID}})
	if r := results(w, b, "").Results[1]; !r.Forgotten || *r.ExitCode != 7 || r.Stdout != nil || !slices.Equal(r.Args, []string{"3"}) {
		t.Errorf("without its record: got %+v", r)
	}
}

func TestARetryHasTheUnsuccessfulItemsAndTheirFirstIndexes(t *testing.T) {
	w := apitest.BatchWorld(t)
	b := w.Batch(w.Do(http.MethodPost, "/v2/batches", apitest.BatchOf(3000)))
	endItem(w, b, 0, 0)
	endItem(w, b, 1, 1)
	endItem(w, b, 2, 0)
	if got := w.Batch(w.Do(http.MethodPost, "/v2/batches/"+b.ID+"/cancel", "")); !got.Finished() || got.Counts != (api.BatchCounts{Items: 3000, Succeeded: 2, Failed: 1, Cancelled: 2997}) {
		t.Fatalf("cancelled: got %+v", got)
	}
	w.Problem(w.Do(http.MethodPost, "/v2/batches/"+b.ID+"/retry", "", "Authorization", apitest.Basic(apitest.Olga, "o-secret")), http.StatusForbidden, api.CodeForbidden)
	again := w.Batch(w.Do(http.MethodPost, "/v2/batches/"+b.ID+"/retry", "", api.HeaderIdempotencyKey, "r"))
	if same := w.Batch(w.Do(http.MethodPost, "/v2/batches/"+b.ID+"/retry", "", api.HeaderIdempotencyKey, "r")); same.ID != again.ID || again.RetryOf != b.ID || again.Counts.Items != 2998 {
		t.Fatalf("got %+v, and then %s", again, same.ID)
	}
	endItem(w, again, 0, 0)
	w.Do(http.MethodPost, "/v2/batches/"+again.ID+"/cancel", "")
	third := w.Batch(w.Do(http.MethodPost, "/v2/batches/"+again.ID+"/retry", ""))
	w.Problem(w.Do(http.MethodDelete, "/v2/batches/"+again.ID, ""), http.StatusConflict, api.CodeStale)
	endItem(w, third, 1, 0)
	if r := results(w, third, "").Results[0]; r.Index != 1 || r.OriginalIndex != 4 || r.Stdout.Data != "4" {
		t.Errorf("got %+v, want item 4 of the first batch", r)
	}
}

func TestAnItemAddsToItsTask(t *testing.T) {
	w := apitest.BatchWorld(t)
	b := w.Batch(w.Do(http.MethodPost, "/v2/batches", "\ufeff\r\n"+`{"task":{"image":"busybox:1","command":["a"],"env":["A=1","B=2"],"stdin":"shared","files_tar":"tar"},"parallel":2}`+
		"\r\n\r\n"+`{"args":["b",""],"env":["A=3"],"stdin":""}`+"\r\n{}\r\n{}"))
	first, second := w.Item(b, 0).Spec, w.Item(b, 1).Spec
	if !slices.Equal(first.Command, []string{"a", "b", ""}) || !slices.Equal(first.Env, []string{"B=2", "A=3"}) || first.StdinSize != 0 || first.Secrets == nil || !first.AwaitFiles {
		t.Errorf("the first: got %+v", first)
	}
	if !slices.Equal(second.Command, []string{"a"}) || !slices.Equal(second.Env, []string{"A=1", "B=2"}) || second.StdinSize != 6 || second.Secrets != nil {
		t.Errorf("the second: got %+v", second)
	}
	if got := w.Task(w.Do(http.MethodGet, "/v2/tasks/"+b.ID+"-000001", "")); got.Batch != b.ID {
		t.Errorf("got the batch %q, want %s", got.Batch, b.ID)
	}
	if started := w.Snapshot().Batch(task.ID(b.ID)).Started; started != 2 || b.Counts.Items != 3 {
		t.Errorf("%d of %d items have started, want 2 of 3", started, b.Counts.Items)
	}
}

func TestAFaultyBatchStartsNothing(t *testing.T) {
	w := apitest.BatchWorld(t)
	head := func(members string) string { return `{"task":{"image":"busybox:1",` + members + "}}\n{}" }
	for name, c := range map[string]struct {
		body   string
		status int
		want   string // in the answer
	}{
		"empty":          {"", 400, "the body is empty"},
		"no items":       {apitest.BatchHead, 400, "has no items"},
		"a plain task":   {`{"image":"busybox:1"}` + "\n{}", 400, "the first line must be like"},
		"indented":       {"{\n  \"task\": {}\n}", 400, "line 1 has only a part of an object, but a batch needs one JSON object on each line"},
		"an array":       {"[\n  {}\n]", 400, "line 1 begins a JSON array, but a batch needs one JSON object on each line"},
		"a short array":  {apitest.BatchHead + "[{},{}]", 400, "line 2 begins a JSON array"},
		"a long array":   {apitest.BatchHead + "[" + strings.Repeat("{},", api.MaxBodyV2), 413, "line 2 begins a JSON array"},
		"items inside":   {`{"task":{"image":"busybox:1"},"items":[{}]}`, 400, "one JSON object on each line"},
		"no line breaks": {strings.ReplaceAll(apitest.BatchOf(2), "\n", ""), 400, "line 1 has more text after its object"},
		"commas":         {apitest.BatchHead + "{},\n{}", 400, "line 2 has more text after its object"},
		"a number cell":  {apitest.BatchHead + `{"cells":{"a":1}}`, 400, "/items/0/cells/a"},
		"UTF-16":         {"\xff\xfe{\x00", 400, "UTF-16"},
		"a late line":    {apitest.BatchOf(5000) + "\n" + `{"arg":["x"]}` + "\n" + strings.Repeat("{}\n", 1<<20), 400, `line 5003`},
		"its pointer":    {apitest.BatchOf(2) + `{"env":["x"]}`, 400, `/items/2/env/0`},
		"a long line":    {apitest.BatchHead + `{"stdin":"` + strings.Repeat("x", api.MaxBodyV2) + `"}`, 413, "line 2 is too long"},
		"a large task":   {head(`"stdin":"` + strings.Repeat("x", api.MaxBodyV2) + `"`), 413, "without its files_tar"},
		"a secret name":  {`{"task":{"image":"busybox:1","secret_env":["A=1"]}}` + "\n" + `{"env":["A=2"]}`, 400, "secret_env"},
		"open input":     {head(`"open_stdin":true`), 400, "give each item its stdin"},
		"awaited files":  {head(`"await_files":true`), 400, "send the files as files_tar"},
		"too large":      {head(`"resources":{"memory":"1TiB"}`), 422, "too small"},
		"none at a time": {`{"task":{"image":"busybox:1"},"parallel":0}` + "\n{}", 400, "/parallel"},
	} {
		if a := w.Do(http.MethodPost, "/v2/batches", c.body); a.Status != c.status || !strings.Contains(string(a.Body), c.want) {
			t.Errorf("%s: got %d %.400s, want %d with %q", name, a.Status, a.Body, c.status, c.want)
		}
	}
	if list := slices.Collect(w.Snapshot().Batches()); len(list) > 0 {
		t.Errorf("%d batches were stored", len(list))
	}
}

func TestABatchNeedsItsLogVersion(t *testing.T) {
	w := apitest.NewWorld(t, apitest.BeforeUpgrade)
	w.Problem(w.Do(http.MethodPost, "/v2/batches", apitest.BatchOf(1)), http.StatusConflict, api.CodeUpgrade)
}

func TestABatchWithASmallerReservationNeedsTheSettingAndItsLogVersion(t *testing.T) {
	body := strings.Replace(apitest.BatchOf(1), `"image"`, `"resources":{"memory_reservation":"8MiB"},"image"`, 1)
	w := apitest.BatchWorld(t)
	w.ProblemSays(w.Do(http.MethodPost, "/v2/batches", body), http.StatusForbidden, api.CodeForbidden, "overbook_memory")

	w = apitest.NewWorld(t, apitest.BeforeUpgrade, func(c *apitest.Config) {
		c.Policy = func() *settings.Policy { return &settings.Policy{OverbookMemory: true} }
	})
	w.Apply(state.UseLogVersion{LogVersion: state.LogVersionBatches})
	w.ProblemSays(w.Do(http.MethodPost, "/v2/batches", body), http.StatusConflict, api.CodeUpgrade, "memory_reservation")
	w.Apply(state.UseLogVersion{LogVersion: state.LogVersionReservations})
	w.Batch(w.Do(http.MethodPost, "/v2/batches", body))
}

// `ecsctl batch cancel --last` would otherwise cancel an earlier batch.
func TestANodeThatIsBehindListsTheNewestBatch(t *testing.T) {
	w := apitest.BatchWorld(t)
	w.Batch(w.Do(http.MethodPost, "/v2/batches", apitest.BatchOf(1)))
	w.OnSync = func() { w.Do(http.MethodPost, "/v2/batches", apitest.BatchOf(2)) }
	list := apitest.DecodeAs[api.BatchList](t, w.Do(http.MethodGet, "/v2/batches?limit=1", "")).Batches
	if len(list) != 1 || list[0].Counts.Items != 2 {
		t.Errorf("got %+v, want the batch with 2 items", list)
	}
}

func TestARepeatedBatchRunsOnce(t *testing.T) {
	w := apitest.BatchWorld(t)
	tar := base64.StdEncoding.EncodeToString(make([]byte, 1<<20))
	body := `{"task":{"image":"busybox:1","network":"none","files_tar":{"encoding":"base64","data":"` + tar + `"}}}` + "\n" + `{"args":["a"]}`
	first := w.Batch(w.Do(http.MethodPost, "/v2/batches", body, api.HeaderIdempotencyKey, "k"))
	w.Apply(state.PutKey{Key: access.Key{ID: apitest.Alice, Role: access.Run, Hash: "hash", Ceilings: access.Ceilings{Registries: []string{"other.example"}}}})
	if again := w.Batch(w.Do(http.MethodPost, "/v2/batches", body+"\n\n", api.HeaderIdempotencyKey, "k")); again.ID != first.ID {
		t.Errorf("got %s, want %s again", again.ID, first.ID)
	}
	p := w.Problem(w.Do(http.MethodPost, "/v2/batches", body+"\n{}", api.HeaderIdempotencyKey, "k"), http.StatusConflict, api.CodeKeyConflict)
	if p.Batch != first.ID || !strings.Contains(p.Detail, first.ID) {
		t.Errorf("got %+v, want it to name %s", p, first.ID)
	}
	w.Problem(w.Do(http.MethodPost, "/v2/batches", body), http.StatusForbidden, api.CodeForbidden)
	w.Do(http.MethodPost, "/v2/batches/"+first.ID+"/cancel", "")
	w.Problem(w.Do(http.MethodPost, "/v2/batches/"+first.ID+"/retry", ""), http.StatusForbidden, api.CodeForbidden)
}

// overtaken is a world in which another request with the same idempotency key stores its batch first.
type overtaken struct {
	*apitest.World
	by task.ID
}

func (o overtaken) Change(ctx context.Context, cmd state.Command, what string) error {
	if store, ok := cmd.(state.StoreBatch); ok && store.Begin != nil {
		b, template := *store.Begin, *store.Begin.Template
		template.ID, template.BodyMAC = o.by, []byte("another body")
		store.ID, store.Begin, b.Template = o.by, &b, &template
		o.Apply(store)
	}
	return o.World.Change(ctx, cmd, what)
}

func TestABatchThatLosesTheRaceForItsKeyNamesTheWinner(t *testing.T) {
	box, err := seal.NewBox(make([]byte, seal.KeySize))
	if err != nil {
		t.Fatal(err)
	}
	winner := strings.Repeat("w", state.BatchIDLength)
	w := apitest.NewWorld(t, func(c *apitest.Config) {
		c.Batches = batch.New(overtaken{c.Reader.(*apitest.World), task.ID(winner)}, place.Possible, box, c.Log, batch.Keeping{MaxFinished: func() int { return 100 }})
	})
	p := w.Problem(w.Do(http.MethodPost, "/v2/batches", apitest.BatchOf(1), api.HeaderIdempotencyKey, "k"), http.StatusConflict, api.CodeKeyConflict)
	if p.Batch != winner || p.Task != "" {
		t.Errorf("got %+v, want the batch %s and no task", p, winner)
	}
}

func TestOnlyOwnersAndOperatorsSeeABatch(t *testing.T) {
	w := apitest.BatchWorld(t)
	var ids []string
	for range 3 {
		ids = append(ids, w.Batch(w.Do(http.MethodPost, "/v2/batches", apitest.BatchOf(1))).ID)
	}
	list := func(key, query string) api.BatchList {
		return apitest.DecodeAs[api.BatchList](t, w.Do(http.MethodGet, "/v2/batches"+query, "", "Authorization", apitest.Basic(key, key[:1]+"-secret")))
	}
	page := list(apitest.Alice, "?limit=2")
	if rest := list(apitest.Alice, "?cursor="+page.Next); len(page.Batches) != 2 || page.Batches[0].ID != ids[2] || len(rest.Batches) != 1 || rest.Batches[0].ID != ids[0] || rest.Next != "" {
		t.Errorf("got %+v and %+v, want %v from the end", page, rest, ids)
	}
	if own, all := list(apitest.Bob, ""), list(apitest.Olga, "?owner=*"); len(own.Batches) != 0 || len(all.Batches) != 3 {
		t.Errorf("another key sees %d, and an operator %d", len(own.Batches), len(all.Batches))
	}
	asBob := []string{"Authorization", apitest.Basic(apitest.Bob, "b-secret")}
	w.Problem(w.Do(http.MethodGet, "/v2/batches?owner=alice", "", asBob...), http.StatusForbidden, api.CodeForbidden)
	for rest, method := range map[string]string{"": http.MethodGet, "/results": http.MethodGet, "/cancel": http.MethodPost, "/retry": http.MethodPost} {
		w.Problem(w.Do(method, "/v2/batches/"+ids[0]+rest, "", asBob...), http.StatusNotFound, api.CodeNotFound)
	}
	b := w.Batch(w.Do(http.MethodPost, "/v2/batches/"+ids[0]+"/cancel", "", "Authorization", apitest.Basic(apitest.Olga, "o-secret")))
	if r := results(w, b, "").Results[0]; r.Outcome != api.OutcomeCancelled || r.Reason != "its batch was cancelled by an operator" {
		t.Errorf("got %+v", r)
	}
}

func TestAPageOfLongArgumentsIsShortened(t *testing.T) {
	w := apitest.BatchWorld(t)
	line := `{"args":["` + strings.Repeat("x", 100<<10) + `"]}` + "\n"
	b := w.Batch(w.Do(http.MethodPost, "/v2/batches", apitest.BatchHead+strings.Repeat(line, 100)))
	w.Do(http.MethodPost, "/v2/batches/"+b.ID+"/cancel", "")
	seen := make(map[int]bool)
	for after := 0; after < 100; {
		page := results(w, b, fmt.Sprint("?after=", after))
		if n := len(page.Results); n == 0 || n > 50 || page.Next != after+n {
			t.Fatalf("after %d: got %d results, and next %d", after, n, page.Next)
		}
		for _, r := range page.Results {
			seen[r.Index] = len(r.Args) == 1
		}
		after = page.Next
	}
	for index := range 100 {
		if !seen[index] {
			t.Errorf("item %d or its argument is missing", index)
		}
	}
}

func FuzzBatchLines(f *testing.F) {
	f.Add(apitest.BatchHead, `{"args":["a"],"env":["A=1"],"secret_env":["S=2"],"stdin":{"encoding":"base64","data":"AA=="}}`)
	f.Add(apitest.BatchHead, `{"secret_env":["S=\u0000"]}`)
	f.Add(`{"task":{"image":"a","tty":true},"parallel":3}`, `{"stdin":"x"}`)
	f.Add(`{"task":{"image":"busybox"},"rate":0.5,"halt":{"percent":2.5,"now":true}}`, `{"name":"a","cells":{"b":"c"}}`)
	f.Fuzz(func(t *testing.T, first, second string) {
		head, err := codec.ParseBatchHead([]byte(first))
		if err != nil {
			return
		}
		if head.Parallel < 1 || head.Spec.Image == "" || head.Spec.OpenStdin || len(head.Canonical()) == 0 {
			t.Errorf("accepted %+v", head)
		}
		item, err := head.ParseItem([]byte(second))
		if err == nil && strings.ContainsRune(strings.Join(slices.Concat(item.Args, item.Env, item.SecretEnv), ""), 0) {
			t.Errorf("accepted %+v, which no program can get", item)
		}
	})
}

func TestTheRetryOfABatchKeepsTheNewCeiling(t *testing.T) {
	w, key := apitest.KeyWorld(t, apitest.WithMaxResult(100<<30))
	ann := key(access.Key{ID: "ann"})
	retry := func(maxOutput string) apitest.Answer {
		w.SetCeilings("ann", access.Ceilings{}, access.FieldResult)
		b := w.Batch(w.Do(http.MethodPost, "/v2/batches", `{"task":{"image":"a:1","outputs":["/out"],"max_output":"`+maxOutput+`"}}`+"\n{}", ann...))
		w.Do(http.MethodPost, "/v2/batches/"+b.ID+"/cancel", "", ann...)
		w.SetCeilings("ann", access.Ceilings{Result: 1 << 20}, access.FieldResult)
		return w.Do(http.MethodPost, "/v2/batches/"+b.ID+"/retry", "", ann...)
	}
	if s := w.Batch(retry("64MiB")).Spec; s.MaxOutput != 1<<20 || s.MaxOutputs != 1<<20 {
		t.Errorf("got %s and %s, want 1MiB for both", s.MaxOutput, s.MaxOutputs)
	}
	w.Problem(retry("1GiB"), http.StatusForbidden, api.CodeForbidden)
}

// This cluster has no store from which to read the bundle, so whoever may see the item gets 503.
func TestAnotherKeyCanNeitherFindAMovedItemNorDeleteItsBatch(t *testing.T) {
	w := apitest.BatchWorld(t)
	b := w.Batch(w.Do(http.MethodPost, "/v2/batches", apitest.BatchOf(1)))
	w.Problem(w.Do(http.MethodDelete, "/v2/batches/"+b.ID, ""), http.StatusConflict, api.CodeNotFinished)
	endItem(w, b, 0, 0)
	w.Apply(state.MoveResults{Batch: task.ID(b.ID), Bundle: task.Bundle{Name: "results", Bytes: 100, Count: 1}, Records: 1})
	item, bob := "/v2/tasks/"+b.ID+"-000000", apitest.Basic(apitest.Bob, "b-secret")
	w.Problem(w.Do(http.MethodGet, item, ""), http.StatusServiceUnavailable, api.CodeBusy)
	w.Problem(w.Do(http.MethodGet, item, "", "Authorization", bob), http.StatusNotFound, api.CodeNotFound)
	w.Problem(w.Do(http.MethodDelete, "/v2/batches/"+b.ID, "", "Authorization", bob), http.StatusNotFound, api.CodeNotFound)
	w.Do(http.MethodDelete, "/v2/batches/"+b.ID, "")
	w.Problem(w.Do(http.MethodGet, item, ""), http.StatusNotFound, api.CodeNotFound)
}
