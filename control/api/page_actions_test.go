package api

import (
	"archive/tar"
	"crypto/sha256"
	"net/http"
	"net/url"
	"path"
	"reflect"
	"slices"
	"strings"
	"testing"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/telemetry"
	"ecs/proto/api"
)

// act posts a form, and returns the id of the page that it leads to.
func (b *browser) act(address, form string) task.ID {
	b.w.t.Helper()
	a := b.do(http.MethodPost, address, form)
	if a.status != http.StatusSeeOther {
		b.w.t.Fatalf("%s: got %d %s", address, a.status, a.body)
	}
	return task.ID(path.Base(a.header.Get("Location")))
}

func TestActionsNeedTheirRightsAndAreAudited(t *testing.T) {
	var kept records
	w := newWorld(t, withPages, func(c *Config) { c.Audit = telemetry.NewAudit(&kept) })
	id := string(w.submitted(`{"image":"busybox:1"}`))
	b, o := w.signedIn(bob), w.signedIn(olga)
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
		w.shows(b.do(http.MethodPost, c.path, "x="), c.forBob)
		w.shows(w.browser().do(http.MethodPost, c.path, form), http.StatusUnauthorized, "Nothing was done")
		w.shows(o.do(http.MethodPost, c.path, form, "Sec-Fetch-Site", "same-site"), http.StatusForbidden, "another site")
		w.shows(o.do(http.MethodPost, c.path, form, "Origin", "https://other.example"), http.StatusForbidden, "another site")
		if o.get(c.path + "?" + form); w.Snapshot().Index() != before {
			t.Errorf("%s: a refused request has changed something", c.path)
		}
		made := o.act(c.path, form)
		eventually(t, "the audit record of "+c.path, func() bool {
			return slices.ContainsFunc(kept.all(t, 1), func(r map[string]any) bool {
				return r["who"] == olga && r["path"] == c.path && r["action"] == c.action && r["status"] == 303.0 &&
					(c.action != "/v2/tasks" || r["task"] == string(made) && r["image"] == "busybox:1")
			})
		})
	}
}

func TestRunAgainRepeatsTheWholeSpecificationOnce(t *testing.T) {
	w := newWorld(t, withPages)
	b := w.signedIn(alice)
	spec := func(id task.ID) api.Spec { return w.task(w.do(http.MethodGet, "/v2/tasks/"+string(id), "")).Spec }
	for _, members := range []string{
		`"pull":"never","entrypoint":[],"command":["a","<b>"],"env":["A=1"],"workdir":"/w","user":"1:2","outputs":["/o"],"stop_signal":"SIGINT","labels":{"a":""}`,
		`"resources":{"cpu":0.25,"cpu_limit":3,"memory":"100MB","pids":77,"shm":"8MiB","disk":"1GiB"},"ulimits":["nofile=100:200"],"cap_add":["CHOWN"],"network":"egress"`,
		`"timeouts":{"run":"1500ms","total":"1h","grace":"0s"},"retry":{"infrastructure":0,"program":2,"on_exit_codes":[3]},"priority":-3,"retention":"1m"`,
		`"idle":true`, `"exec":true,"command":["a"]`,
		`"delivery":"at_most_once","tty":true,"capabilities":"docker","isolation":"gvisor","placement":{"zones":["a"],"spread":"pack","constraints":["a in (b,c)","!spot"]}`,
	} {
		old := w.submitted(`{"image":"busybox:1",` + members + `}`)
		again := b.act("/ui/tasks/"+string(old)+"/rerun", "once=1")
		if got, want := spec(again), spec(old); again == old || !reflect.DeepEqual(got, want) {
			t.Errorf("got %s with\n%+v, want a new task with\n%+v", again, got, want)
		}
		if twice := b.act("/ui/tasks/"+string(old)+"/rerun", "once=1"); twice != again {
			t.Errorf("a double click has made %s and %s", again, twice)
		}
	}
	for members, gone := range map[string]string{`"secret_env":["A=1"]`: "secrets", `"stdin":{"data":"x"}`: "standard input", `"files":[{"path":"/a","content":{"data":""}}]`: "input files"} {
		old := w.submitted(`{"image":"busybox:1",` + members + `}`)
		w.shows(b.do(http.MethodPost, "/ui/tasks/"+string(old)+"/rerun", "x="), http.StatusUnprocessableEntity, "does not keep its "+gone)
	}
}

func TestLinkSignsInOnceAndOnlyByAForm(t *testing.T) {
	w := newWorld(t, withPages)
	w.problem(w.do(http.MethodPost, "/v2/dashboard/links", ""), http.StatusConflict, api.CodeUpgrade)
	w.apply(state.UseLogVersion{LogVersion: state.LogVersionLinks})
	link := decodeAs[api.DashboardLink](t, w.do(http.MethodPost, "/v2/dashboard/links", ""))
	_, form, _ := strings.Cut(link.Path, "?")
	b := w.browser()
	for site, want := range map[string]bool{"none": true, "cross-site": false, "": false} {
		if a := b.do(http.MethodGet, link.Path, "", "Sec-Fetch-Site", site); strings.Contains(string(a.body), "data-at-once") != want {
			t.Errorf("from the site %q, want the link to sign in without a click: %t", site, want)
		}
	}
	b.act("/ui/sign-in", form)
	w.shows(b.get("/ui/"), http.StatusOK, "<code>alice</code> (run)")
	before := w.Snapshot().Index()
	for _, form := range []string{form, form + "x"} {
		w.shows(w.browser().do(http.MethodPost, "/ui/sign-in", form), http.StatusUnauthorized, "has been used or is older")
	}
	if w.Snapshot().Index() != before {
		t.Error("an invalid link was written to the log")
	}
}

func TestTaskPageOpensWithoutItsAgent(t *testing.T) {
	w := newWorld(t, withPages)
	id := w.ran("the beginning\n" + strings.Repeat("more\n", 50_000) + "the very end\n")
	b := w.signedIn(alice)
	w.shows(b.get("/ui/tasks/"+id), http.StatusOK, "the very end", "Show earlier output")
	w.stream(task.ID(id), api.Stdout).err = &task.Error{Code: task.CodeOutputLost, Message: "its node is gone"}
	w.shows(b.get("/ui/tasks/"+id), http.StatusOK, "the beginning", "The page shows what the control nodes have of it.")
	w.shows(b.get("/ui/tasks/"+id+"?find=begin"), http.StatusOK, "<mark>begin</mark>", "The search is incomplete.")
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
	w := newWorld(t, withPages)
	r := exited(0)
	r.Outputs = &task.Outputs{Bytes: int64(content.Len()), Entries: 4, SHA256: sha256.Sum256([]byte(content.String()))}
	id := w.submitted(`{"image":"busybox:1","outputs":["/out"]}`)
	attempt := w.start(id)
	w.print(id, api.OutputsTar, content.String(), true)
	w.finish(attempt, r)
	b, at := w.signedIn(alice), "/ui/tasks/"+string(id)+"/file?number="
	for i, n := range names {
		a := b.get(at + string(rune('0'+i)))
		if string(a.body) != n[0] || a.header.Get("Content-Disposition") != "attachment; "+n[1] || a.header.Get("Content-Type") != "application/octet-stream" {
			t.Errorf("%q: got %v %q", n[0], a.header, a.body)
		}
	}
	w.shows(b.get(at+"3"), http.StatusNotFound, "no such file")
	w.stream(id, api.OutputsTar).err = &task.Error{Code: task.CodeOutputLost, Message: "its node is gone"}
	w.shows(b.get(at+"0"), http.StatusGone, "output_lost")
}

func TestNamesOfNodesStayText(t *testing.T) {
	const name = "<i>\x1b[2J\u202e"
	w := newWorld(t, withPages)
	w.apply(state.Register{Node: task.Node{ID: "a1", Name: name, Zone: name, Engine: name, Attributes: map[string]string{"label.a": name, name: name},
		Capacity: task.Capacity{MilliCPU: 64000, Memory: 64 << 30}}})
	id, o := w.ran("x"), w.signedIn(olga)
	for _, page := range []string{"", "nodes", "nodes/a1", "nodes/" + url.PathEscape(name), "tasks", "tasks/" + id} {
		a := o.get("/ui/" + page)
		if w.shows(a, http.StatusOK, "&lt;i&gt;"); strings.Contains(string(a.body), "<i>") || strings.ContainsAny(string(a.body), "\x1b\u202e") {
			t.Errorf("the page %q has the name as it is", page)
		}
	}
}

func TestRunningTaskSaysThatItsOutputIsFull(t *testing.T) {
	w := newWorld(t, withPages)
	id := w.submitted(`{"image":"busybox:1","max_output":4}`)
	w.start(id)
	w.print(id, api.Stdout, "full", false)
	w.shows(w.signedIn(alice).get("/ui/tasks/"+string(id)), http.StatusOK, "newer lines are not kept")
}
