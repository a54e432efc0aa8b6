package batches_test

import (
	"archive/tar"
	"bytes"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/objectstore/storetest"
	"ecs/internal/telemetry"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

func putLines(w *apitest.World, name, body string, header ...string) apitest.Answer {
	return w.Do(http.MethodPut, "/v2/schedules/"+name, body, append([]string{"Content-Type", api.BatchType}, header...)...)
}

// tarWith returns a tar with one file, whose content is its name.
func tarWith(name string) string {
	var packed bytes.Buffer
	w := tar.NewWriter(&packed)
	_ = w.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(len(name))})
	_, _ = io.WriteString(w, name)
	_ = w.Close()
	return packed.String()
}

// contentsOf returns the contents of the files in a tar.
func contentsOf(t *testing.T, a apitest.Answer) string {
	t.Helper()
	var contents []string
	for r := tar.NewReader(bytes.NewReader(a.Body)); ; {
		if _, err := r.Next(); err == io.EOF {
			return strings.Join(contents, " ")
		} else if err != nil {
			t.Fatalf("got %v for %d %.200s", err, a.Status, a.Body)
		}
		content, _ := io.ReadAll(r)
		contents = append(contents, string(content))
	}
}

func TestOnlyTheOwnersKeysThatRunTasksGetTheInput(t *testing.T) {
	var kept apitest.Records
	w, key := apitest.KeyWorld(t, apitest.ReallySealed, func(c *apitest.Config) { c.Audit = telemetry.NewAudit(&kept) })
	files := base64.StdEncoding.EncodeToString([]byte(tarWith("private-tar")))
	putLines(w, "a", `{"cron":"@daily","webhook":{"url":"https://hooks.test/hush","secret":"whsec_hushNDU2Nzg5MDEyMzQ1Njc4OTAxMjM0"},`+
		`"task":{"image":"i","command":["job"],"secret_env":["T=hush"],"registry_auth":{"username":"u","password":"hush"},`+
		`"stdin":{"data":"private-stdin"},"files":[{"path":"/f","content":{"data":"private-file"}}],`+
		`"files_tar":{"encoding":"base64","data":"`+files+`"}}}
		{"args":["private-1"],"env":["E=private"],"secret_env":["P=hush"],"cells":{"c":"private"}}
		{"stdin":{"data":"private-own"}}`, key(access.Key{ID: "ada", Team: "data"})...)
	const wantInput = `{"items":[{"args":["private-1"],"env":["E=private"],"stdin":{"encoding":"utf-8","data":"private-stdin"},` +
		`"cells":{"c":"private"}},{"stdin":{"encoding":"utf-8","data":"private-own"}}]}` + "\n"
	audited := map[string]int{}
	for _, team := range []string{"data", "web"} {
		for _, role := range append(access.Roles(), access.Backup) {
			id := team + "-" + string(role)
			as := key(access.Key{ID: id, Team: team, Role: role})
			may := team == "data" && role != access.Read && role != access.Backup
			for _, query := range []string{"", "?owner=team:data", "?owner=ada"} {
				input := w.Do(http.MethodGet, "/v2/schedules/a/input"+query, "", as...)
				files := w.Do(http.MethodGet, "/v2/schedules/a/files"+query, "", as...)
				public := string(w.Do(http.MethodGet, "/v2/schedules/a"+query, "", as...).Body) +
					string(w.Do(http.MethodGet, "/v2/schedules"+query, "", as...).Body)
				if may && query != "?owner=ada" {
					if got := contentsOf(t, files); string(input.Body) != wantInput || got != "private-tar private-file" {
						t.Errorf("%s%s: got %s and %q", id, query, input.Body, got)
					}
					audited[id] += 2
				} else if public += string(input.Body) + string(files.Body); input.Status < 403 || files.Status < 403 {
					t.Errorf("%s%s: got %d and %d, want refusals", id, query, input.Status, files.Status)
				}
				if strings.Contains(public, "private") || strings.Contains(public+string(files.Body), "hush") {
					t.Errorf("%s%s: got %s", id, query, public)
				}
			}
		}
	}
	for _, record := range kept.All(t, 0) {
		if record["method"] == http.MethodGet && record["status"] == float64(http.StatusOK) {
			audited[record["who"].(string)]--
		}
	}
	if got := fmt.Sprint(audited); got != "map[data-admin:0 data-operate:0 data-run:0]" {
		t.Errorf("got these numbers of reads without a record: %s", got)
	}
}

func TestTheInputComesInPagesOfOneSchedule(t *testing.T) {
	w := apitest.NewWorld(t)
	body := `{"cron":"@daily",` + apitest.BatchOf(api.MaxList + 1)[1:]
	putLines(w, "a", body)
	first := apitest.DecodeAs[api.ScheduleInput](t, w.Do(http.MethodGet, "/v2/schedules/a/input", ""))
	next := "/v2/schedules/a/input?cursor=" + first.Next
	last := apitest.DecodeAs[api.ScheduleInput](t, w.Do(http.MethodGet, next, ""))
	if len(first.Items) != api.MaxList || len(last.Items) != 1 || last.Next != "" {
		t.Errorf("got %d items, and then %+v", len(first.Items), last)
	}
	w.Problem(w.Do(http.MethodGet, next+"x", ""), http.StatusBadRequest, api.CodeBadRequest)
	putLines(w, "a", body)
	w.Problem(w.Do(http.MethodGet, next, ""), http.StatusConflict, api.CodeStale)
}

func TestTheFilesOfAScheduleComeFromTheObjectStore(t *testing.T) {
	store := new(storetest.Memory)
	w := apitest.NewWorld(t, apitest.KeepingFiles(store))
	w.Apply(state.Found{Cluster: "c"})
	a := putLines(w, "a", `{"cron":"@daily","item_files":true,"task":{"image":"i","await_files":true}}`+"\n{}\n{}")
	upload := api.Batch{ID: apitest.DecodeAs[api.Schedule](t, a).Upload}
	w.Do(http.MethodPut, "/v2/batches/"+upload.ID+"/files", tarWith("shared"))
	w.SendItemFiles(upload, 0, tarWith("first"), tarWith("second"))
	if got := contentsOf(t, w.Do(http.MethodGet, "/v2/schedules/a/files?item=1", "")); got != "shared second" {
		t.Errorf("got %q", got)
	}
	w.Problem(w.Do(http.MethodGet, "/v2/schedules/a/files?item=2", ""), http.StatusBadRequest, api.CodeBadRequest)
	for _, name := range store.Names() {
		if err := store.Delete(t.Context(), name); err != nil {
			t.Fatal(err)
		}
	}
	w.ProblemSays(w.Do(http.MethodGet, "/v2/schedules/a/files", ""), http.StatusServiceUnavailable, api.CodeBusy, "doctor")
}

func TestThePatternOfItemsNeverKeepsABatchFromRunning(t *testing.T) {
	const rest = `"task":{"image":"i"}}` + "\n" + `{"args":["a"],"env":["E=a"]}`
	w := apitest.NewWorld(t)
	for pattern, want := range map[string]string{
		`{"args":["{c}"],"env":["E={c}"]}`:                 "{[{c}] [E={c}] []}",
		`{"args":["` + strings.Repeat("x", 20<<10) + `"]}`: "{[...] [E=...] []}",
	} {
		key := []string{"Idempotency-Key", fmt.Sprint(len(pattern))}
		id := w.Batch(w.Do(http.MethodPost, "/v2/batches", `{"item_pattern":`+pattern+","+rest, key...)).ID
		if again := w.Batch(w.Do(http.MethodPost, "/v2/batches", "{"+rest, key...)); again.ID != id {
			t.Error("the pattern counts for the idempotency key")
		}
		if got := fmt.Sprint(w.Batch(w.Do(http.MethodGet, "/v2/batches/"+id, "")).ItemPattern); got != want {
			t.Errorf("got %.80s, want %s", got, want)
		}
	}
}

func TestOlderNodesGetNoScheduleThatTheyCannotRead(t *testing.T) {
	w := apitest.NewWorld(t, apitest.BeforeUpgrade)
	w.Apply(state.UseLogVersion{LogVersion: state.LogVersionReadBack - 1})
	const rest = `","item_pattern":{"args":["{}"]},"task":{"image":"i"}}` + "\n" + `{"args":["a"]}`
	w.Problem(putLines(w, "a", `{"cron":"30/30 * * * *`+rest), http.StatusConflict, api.CodeUpgrade)
	s := apitest.DecodeAs[api.Schedule](t, putLines(w, "a", `{"cron":"*/60 */24 * * *`+rest))
	if got := fmt.Sprint(s.ItemPattern.Args); got != "[...]" {
		t.Errorf("got %s, want no stored pattern", got)
	}
}
