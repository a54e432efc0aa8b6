package dashboard_test

import (
	"archive/tar"
	"crypto/sha256"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"testing"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/telemetry"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

func TestActionsNeedTheirRightsAndAreAudited(t *testing.T) {
	var kept apitest.Records
	w := apitest.NewWorld(t, func(c *apitest.Config) { c.Audit = telemetry.NewAudit(&kept) })
	id := string(w.Submitted(`{"image":"busybox:1"}`))
	b, o := w.SignedIn(apitest.Bob), w.SignedIn(apitest.Olga)
	for _, c := range []struct {
		path, action string
		forBob       int
	}{
		{"/ui/tasks/" + id + "/stop", "/v2/tasks/:id/cancel", http.StatusNotFound},
		{"/ui/tasks/" + id + "/rerun", "/v2/tasks", http.StatusNotFound},
		{"/ui/nodes/a1/drain", "/v2/nodes/:id/drain", http.StatusForbidden},
		{"/ui/nodes/a1/undrain", "/v2/nodes/:id/undrain", http.StatusForbidden},
		{"/ui/run", "/v2/tasks", http.StatusBadRequest},
	} {
		const form = "image=busybox:1"
		before := w.Snapshot().Index()
		w.Shows(b.Do(http.MethodPost, c.path, "x="), c.forBob)
		w.Shows(w.Browser().Do(http.MethodPost, c.path, form), http.StatusUnauthorized, "Nothing was done")
		w.Shows(o.Do(http.MethodPost, c.path, form, "Sec-Fetch-Site", "same-site"), http.StatusForbidden, "another site")
		w.Shows(o.Do(http.MethodPost, c.path, form, "Origin", "https://other.example"), http.StatusForbidden, "another site")
		if o.Get(c.path + "?" + form); w.Snapshot().Index() != before {
			t.Errorf("%s: a refused request has changed something", c.path)
		}
		made := o.Act(c.path, form)
		apitest.Eventually(t, "the audit record of "+c.path, func() bool {
			return slices.ContainsFunc(kept.All(t, 1), func(r map[string]any) bool {
				return r["who"] == apitest.Olga && r["path"] == c.path && r["action"] == c.action && r["status"] == 303.0 &&
					(c.action != "/v2/tasks" || r["task"] == string(made) && r["image"] == "busybox:1")
			})
		})
	}
}

func TestRunAgainRepeatsTheWholeSpecificationOnce(t *testing.T) {
	w := apitest.NewWorld(t)
	b := w.SignedIn(apitest.Alice)
	spec := func(id task.ID) api.Spec { return w.Task(w.Do(http.MethodGet, "/v2/tasks/"+string(id), "")).Spec }
	for _, members := range []string{
		`"pull":"never","entrypoint":[],"command":["a","<b>"],"env":["A=1"],"workdir":"/w","user":"1:2","outputs":["/o"],"stop_signal":"SIGINT","labels":{"a":""}`,
		`"resources":{"cpu":0.25,"cpu_limit":3,"memory":"100MB","pids":77,"shm":"8MiB","disk":"1GiB"},"ulimits":["nofile=100:200"],"cap_add":["CHOWN"],"network":"egress"`,
		`"timeouts":{"run":"1500ms","total":"1h","grace":"0s"},"retry":{"infrastructure":0,"program":2,"on_exit_codes":[3]},"priority":-3,"retention":"1m"`,
		`"idle":true`, `"allow_hosts":["a.test","*.b.test:22"]`, `"allow_hosts":[]`, `"exec":true,"command":["a"]`,
		`"delivery":"at_most_once","tty":true,"capabilities":"docker","isolation":"gvisor","placement":{"zones":["a"],"spread":"pack","constraints":["a in (b,c)","!spot"]}`,
	} {
		old := w.Submitted(`{"image":"busybox:1",` + members + `}`)
		again := b.Act("/ui/tasks/"+string(old)+"/rerun", "once=1")
		if got, want := spec(again), spec(old); again == old || !reflect.DeepEqual(got, want) {
			t.Errorf("got %s with\n%+v, want a new task with\n%+v", again, got, want)
		}
		if twice := b.Act("/ui/tasks/"+string(old)+"/rerun", "once=1"); twice != again {
			t.Errorf("a double click has made %s and %s", again, twice)
		}
	}
	for members, gone := range map[string]string{`"secret_env":["A=1"]`: "secrets", `"stdin":{"data":"x"}`: "standard input", `"files":[{"path":"/a","content":{"data":""}}]`: "input files"} {
		old := w.Submitted(`{"image":"busybox:1",` + members + `}`)
		w.Shows(b.Do(http.MethodPost, "/ui/tasks/"+string(old)+"/rerun", "x="), http.StatusUnprocessableEntity, "does not keep its "+gone)
	}
}

func TestLinkSignsInOnceAndOnlyByAForm(t *testing.T) {
	w := apitest.NewWorld(t, apitest.BeforeUpgrade)
	w.Problem(w.Do(http.MethodPost, "/v2/dashboard/links", ""), http.StatusConflict, api.CodeUpgrade)
	w.Apply(state.UseLogVersion{LogVersion: state.LogVersionLinks})
	link := apitest.DecodeAs[api.DashboardLink](t, w.Do(http.MethodPost, "/v2/dashboard/links", ""))
	_, form, _ := strings.Cut(link.Path, "?")
	b := w.Browser()
	for site, want := range map[string]bool{"none": true, "cross-site": false, "": false} {
		if a := b.Do(http.MethodGet, link.Path, "", "Sec-Fetch-Site", site); strings.Contains(string(a.Body), "data-at-once") != want {
			t.Errorf("from the site %q, want the link to sign in without a click: %t", site, want)
		}
	}
	b.Act("/ui/sign-in", form)
	w.Shows(b.Get("/ui/"), http.StatusOK, "<code>alice</code> (run)")
	before := w.Snapshot().Index()
	for _, form := range []string{form, form + "x"} {
		w.Shows(w.Browser().Do(http.MethodPost, "/ui/sign-in", form), http.StatusUnauthorized, "has been used or is older")
	}
	if w.Snapshot().Index() != before {
		t.Error("an invalid link was written to the log")
	}
}

func TestTaskPageOpensWithoutItsAgent(t *testing.T) {
	w := apitest.NewWorld(t)
	id := w.Ran("the beginning\n" + strings.Repeat("more\n", 50_000) + "the very end\n")
	b := w.SignedIn(apitest.Alice)
	w.Shows(b.Get("/ui/tasks/"+id), http.StatusOK, "the very end", "Show earlier output")
	w.Stream(task.ID(id), api.Stdout).Err = &task.Error{Code: task.CodeOutputLost, Message: "its node is gone"}
	w.Shows(b.Get("/ui/tasks/"+id), http.StatusOK, "the beginning", "The page shows what the control nodes have of it.")
	w.Shows(b.Get("/ui/tasks/"+id+"?find=begin"), http.StatusOK, "<mark>begin</mark>", "The search is incomplete.")
}

func TestResultFilesAreSavedUnderHarmlessNames(t *testing.T) {
	var content strings.Builder
	archive := tar.NewWriter(&content)
	archive.WriteHeader(&tar.Header{Name: "link", Typeflag: tar.TypeSymlink, Linkname: "/etc/passwd"})
	names := [][2]string{{"../.bashrc", "filename=bashrc"}, {"a/\x1b[1mx\n.html", "filename*=utf-8''x%0A.html"}, {strings.Repeat("long/", 60) + `a"b`, `filename="a\"b"`}}
	for _, n := range names {
		archive.WriteHeader(&tar.Header{Name: n[0], Size: int64(len(n[0]))})
		archive.Write([]byte(n[0]))
	}
	archive.Close()
	w := apitest.NewWorld(t)
	r := apitest.Exited(0)
	r.Outputs = &task.Outputs{Bytes: int64(content.Len()), Entries: 4, SHA256: sha256.Sum256([]byte(content.String()))}
	id := w.Submitted(`{"image":"busybox:1","outputs":["/out"]}`)
	attempt := w.Start(id)
	w.Print(id, api.OutputsTar, content.String(), true)
	w.Finish(attempt, r)
	b, at := w.SignedIn(apitest.Alice), "/ui/tasks/"+string(id)+"/file?number="
	for i, n := range names {
		a := b.Get(at + string(rune('0'+i)))
		if string(a.Body) != n[0] || a.Header.Get("Content-Disposition") != "attachment; "+n[1] || a.Header.Get("Content-Type") != "application/octet-stream" {
			t.Errorf("%q: got %v %q", n[0], a.Header, a.Body)
		}
	}
	w.Shows(b.Get(at+"3"), http.StatusNotFound, "no such file")
	w.Stream(id, api.OutputsTar).Err = &task.Error{Code: task.CodeOutputLost, Message: "its node is gone"}
	w.Shows(b.Get(at+"0"), http.StatusGone, "output_lost")
}

func TestNamesOfNodesStayText(t *testing.T) {
	const name = "<i>\x1b[2J\u202e"
	w := apitest.NewWorld(t)
	w.Apply(state.Register{Node: task.Node{ID: "a1", Name: name, Zone: name, Engine: name, Attributes: map[string]string{"label.a": name, name: name},
		Capacity: task.Capacity{MilliCPU: 64000, Memory: 64 << 30}}})
	id, o := w.Ran("x"), w.SignedIn(apitest.Olga)
	for _, page := range []string{"", "nodes", "nodes/a1", "nodes/" + url.PathEscape(name), "tasks", "tasks/" + id} {
		a := o.Get("/ui/" + page)
		if w.Shows(a, http.StatusOK, "&lt;i&gt;"); strings.Contains(string(a.Body), "<i>") || strings.ContainsAny(string(a.Body), "\x1b\u202e") {
			t.Errorf("the page %q has the name as it is", page)
		}
	}
}

func TestRunningTaskSaysThatItsOutputIsFull(t *testing.T) {
	w := apitest.NewWorld(t)
	id := w.Submitted(`{"image":"busybox:1","max_output":4}`)
	w.Start(id)
	w.Print(id, api.Stdout, "full", false)
	w.Shows(w.SignedIn(apitest.Alice).Get("/ui/tasks/"+string(id)), http.StatusOK, "newer lines are not kept")
}
