//go:build full

package system

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"ecs/proto/api"
	"ecs/test/harness/browser"
	harness "ecs/test/harness/cluster"
)

// All tests of the dashboard use the keyboard alone.

const (
	markup  = `<img src=x onerror="document.title=1">`
	hostile = `printf '\033]0;title\007\033[31mred\033[0m ` + markup + `\n'; `
)

func signedIn(t *testing.T, c *harness.Cluster, node int) *browser.Tab {
	t.Helper()
	b := newTab(t, c, c.Endpoints[node])
	b.SignIn(c.Key, c.Secret)
	return b
}

// newTab starts a browser that accepts the cluster's certificate.
func newTab(t *testing.T, c *harness.Cluster, base string) *browser.Tab {
	t.Helper()
	if c.CACert == "" {
		return browser.NewTab(t, base)
	}
	return browser.NewTab(t, base, browser.Trusting(c.Certificate(t).Leaf))
}

// withNewKey returns the cluster as a key sees it that has no tasks yet.
func (c *cluster) withNewKey(t *testing.T, role string) *harness.Cluster {
	t.Helper()
	_, _, body := c.Call(0, http.MethodPost, "/v2/keys", map[string]any{"role": role, "name": "dashboard test"})
	key := harness.DecodeJSON[struct{ ID, Secret string }](t, body)
	return c.WithKey(key.ID, key.Secret)
}

func staysText(t *testing.T, b *browser.Tab) {
	t.Helper()
	b.Holds("main", markup)
	if browser.Evaluate[bool](b, `document.querySelector('main img') !== null || /[\x07\x1b\u202e]/.test(document.body.textContent)`) {
		t.Errorf("%s has markup or control characters of a task", browser.Evaluate[string](b, "location.href"))
	}
}

// lists waits until the page lists exactly these tasks.
func lists(b *browser.Tab, tasks ...api.Task) {
	var ids []string
	for _, task := range tasks {
		ids = append(ids, "t-"+task.ID)
	}
	b.Until("the tasks are listed", fmt.Sprintf("[...document.querySelectorAll('#tasks tbody tr')].map((e) => e.id).join() === %q", strings.Join(ids, ",")))
}

func shownID(b *browser.Tab) string {
	return browser.Evaluate[string](b, "location.pathname.split('/').pop()")
}

func confirm(b *browser.Tab, form string) {
	b.Type(form+" > button", "\r")
	b.Follow(form + " .danger")
}

func TestDashboardRunsStopsAndRepeatsACommand(t *testing.T) {
	c := sharedCluster(t).withNewKey(t, api.RoleRun)
	b := signedIn(t, c, 0)
	b.Follow("header a[href='/ui/run']")
	b.Type("#image", harness.Busybox)
	b.Type("#command", hostile+"\rtrap 'echo stopped; exit' TERM; i=0; while :; do echo tick $((i+=1)); sleep 0.1; done")
	b.Type("#cpu", "0.2")
	b.Type("#memory", "64MiB")
	b.Type("#timeout", "2m")
	b.Follow("#run button")
	b.Holds("#stdout .red", "red")
	b.Type("#find", "half a wo")
	b.Holds("#stdout", "tick 20")
	b.Until("updates keep what was typed", "document.activeElement.value === 'half a wo'")
	staysText(t, b)
	first := c.Task(0, shownID(b))
	if s := first.Spec; s.Resources.CPU != 200 || s.Resources.Memory != 64<<20 || time.Duration(s.Timeouts.Run) != 2*time.Minute {
		t.Errorf("the form has made the task %+v", s)
	}
	confirm(b, "#stop")
	b.Holds("#why", "The task was cancelled by its owner.")
	b.Holds("#stdout", "stopped")

	b.Follow("#rerun button")
	b.Holds("#stdout", "tick 1")
	if shownID(b) == first.ID {
		t.Fatal("the browser is still at the first task")
	}
	c.Cancel(t, 0, shownID(b))
	b.Holds("#why", "cancelled")
	b.Follow("#facts a[href*='/ui/logs?cid=']")
	b.Holds("main", "attempt assigned")
	b.Calm()

	b.Open("/ui/run")
	b.Type("#command", "echo kept")
	b.Type("#memory", "plenty")
	b.Type("#network", " ")
	b.Follow("#run button")
	b.Holds(".fault", "Memory: ")
	b.Until("the form is as it was sent", "document.getElementById('command').value === 'echo kept' && document.getElementById('network').checked")
}

func TestDashboardShowsWhyATaskFailed(t *testing.T) {
	c := sharedCluster(t).withNewKey(t, api.RoleRun)
	task := c.Run(t, 0, api.TaskRequest{Image: harness.Busybox, Outputs: []string{"/tmp/out"}, Labels: map[string]string{"name": markup},
		Command: harness.Sh(hostile + "mkdir /tmp/out; seq 50000 >/tmp/out/1; echo small >'/tmp/out/" + markup + "'; seq 100000 >&2; " +
			"echo 'KeyError: \x1b[1m\u202e" + markup + "' >&2; exit 3")})
	b := signedIn(t, c, 1)
	b.Holds("#verdict.warn", "1 of 1 task failed")
	staysText(t, b)
	b.Follow("#failures .subject")
	b.Holds("#why", "The program exited with code 3.")
	b.Holds("#why", "KeyError: <U+202E>"+markup)
	b.Holds("#facts", task.NodeName)
	staysText(t, b)
	b.Do(chromedp.EmulateViewport(1280, 720))
	b.Until("the last line is on the first screen", `(({x, y, height}) => document.elementFromPoint(x + 30, y + height / 2)?.textContent.startsWith('KeyError'))(
		document.querySelector('#stderr > div').lastElementChild.getBoundingClientRect())`)

	fetch := func(link string) string {
		return browser.Evaluate[string](b, fmt.Sprintf("fetch([...document.links].find((a) => a.closest('#files') && a.textContent.includes(%q)).href).then((r) => r.text())", link))
	}
	if small, large, all := fetch(markup), fetch("out/1"), fetch("Download all"); small != "small\n" || strings.Count(large, "\n") != 50000 || !strings.Contains(all, large) {
		t.Errorf("the downloads have %q, %d bytes and %d bytes", small, len(large), len(all))
	}

	b.Follow("#stderr-earlier a")
	b.Holds("#stderr", "\n97500\n")
	b.Type("#find", "12345")
	b.Follow("#find")
	b.Holds("#stderr-pane h3", "1 matching line")
	b.Holds("#stderr mark", "12345")
	b.Follow("#stderr .context")
	b.Holds("#stderr :target", "12345")
	b.Holds("#stderr", "12344\n12345\n12346\n")
	b.Calm()
}

func TestDashboardFiltersTasks(t *testing.T) {
	c := sharedCluster(t).withNewKey(t, api.RoleOperate)
	nodes := c.ListNodes(t)
	request := func(node int, job, script string) api.TaskRequest {
		return api.TaskRequest{Image: harness.Busybox, Command: harness.Sh(script), Labels: map[string]string{"job": job},
			Placement: api.Placement{Zones: []string{nodes[node].Zone}}, Timeouts: api.Timeouts{Grace: new(api.Duration)}}
	}
	good, bad := c.Run(t, 0, request(0, markup, "true")), c.Run(t, 0, request(1, "b", "false"))
	b := signedIn(t, c, 0)
	b.Follow("header a[href='/ui/tasks']")
	b.Type("#owner", c.Key)
	b.Follow("#owner")
	lists(b, bad, good)
	b.Holds("#t-"+good.ID, "succeeded")
	b.Holds("#t-"+bad.ID, "failed, exit 1")
	staysText(t, b)

	again, missing := request(0, "b", "false"), request(0, "b", "true")
	again.Retry = api.Retry{Program: 1, Backoff: api.Duration(5 * time.Minute)}
	missing.Image, missing.Pull = "ecs-test/missing:1", api.PullNever
	unstarted, waiting, running := c.Run(t, 0, missing), c.Start(t, 0, again), c.Start(t, 0, request(0, "b", "sleep 300"))
	defer c.Cancel(t, 0, waiting.ID)
	defer c.Cancel(t, 0, running.ID)
	lists(b, running, waiting, unstarted, bad, good) // without a reload
	for i, want := range [][]api.Task{{waiting}, {running}, nil, {unstarted, bad, good}, {unstarted, bad}} {
		b.Follow(fmt.Sprintf(".tabs a:nth-child(%d)", i+2))
		lists(b, want...)
	}
	b.Type("#image", "ecs-test/missing")
	b.Follow("#image")
	lists(b, unstarted)
	for field, want := range map[[2]string]api.Task{{"#label", "job=" + markup}: good, {"#node", bad.NodeName}: bad} {
		b.Open("/ui/tasks?owner=" + c.Key)
		b.Type(field[0], field[1])
		b.Follow(field[0])
		lists(b, want)
	}
	b.Follow("#filter .do a")
	b.Until("the filter is cleared", "location.search === ''")
	b.Open("/ui/tasks/" + waiting.ID)
	b.Holds("#why", "The task waits because attempt 1 exited with code 1")
	b.Calm()
}

func TestDashboardCancelsAndRetriesABatch(t *testing.T) {
	c := sharedCluster(t).withNewKey(t, api.RoleRun)
	c.Script(t, `printf '%s\n' true false 'sleep 300' | ecsctl batch run --detach `+harness.Busybox+` sh -c >/dev/null`).Prints(t, "")
	b := signedIn(t, c, 2)
	b.Holds("#batches", "2 of 3 done · 1 failed · 1 running")
	b.Follow("header a[href='/ui/batches']")
	b.Follow("#batches .subject")
	first := shownID(b)
	b.Follow(".tabs a[href*=failed]")
	lists(b, api.Task{ID: first + "-000001"})
	confirm(b, "#cancel")
	b.Holds("#retry", "Retry 2 unsuccessful items")
	b.Follow("#retry button")
	b.Holds("#why", "1 of 2 items ended")
	b.Holds("main", "Retry of"+first)
	confirm(b, "#cancel")
	b.Holds("#why", "2 of 2 items ended")
	b.Calm()
}

func TestDashboardShowsAKeyItsOwnAndSignsOut(t *testing.T) {
	c := sharedCluster(t)
	others := c.Run(t, 0, api.TaskRequest{Image: harness.Busybox, Command: []string{"false"}})
	own := c.withNewKey(t, api.RoleRun)
	b := signedIn(t, own, 2)
	b.Holds("#failures", "No task has failed")
	b.Open("/ui/tasks/" + others.ID)
	b.Holds("main", "There is no such task")
	b.Open("/ui/nodes")
	b.Holds("main", "needs the role operate")
	b.Follow("header form button")
	b.Holds("main", "You are signed out.")
	b.SignIn(own.Key, own.Secret)
	if status, _, body := c.Call(0, http.MethodDelete, "/v2/keys/"+own.Key, nil); status >= 300 {
		t.Fatalf("revoke: %d %s", status, body)
	}
	b.Holds("#stale", "You are signed out.")
	b.Open("/ui/tasks")
	b.Holds("main", "The session has ended")
}

func TestDashboardLinkSignsInOnce(t *testing.T) {
	c := sharedCluster(t)
	// The pipe makes the script wait until ecsctl has started this fake browser.
	dir := t.TempDir()
	c.Script(t, `cd `+dir+`; mkfifo pipe; echo 'echo "$1" >pipe' >browser; BROWSER='sh browser' ecsctl dashboard >link && cmp pipe link`).Prints(t, "")
	link, err := os.ReadFile(filepath.Join(dir, "link"))
	if err != nil {
		t.Fatal(err)
	}
	issuer, path, _ := strings.Cut(strings.TrimSpace(string(link)), "/ui/")
	b := newTab(t, c.Cluster, c.Endpoints[(slices.Index(c.Endpoints, issuer)+1)%3])
	visit := func() { browser.Evaluate[string](b, fmt.Sprintf("location.href = %q", b.Base+"/ui/"+path)) }
	b.Open("/ui/" + path)
	b.SignedInAs(c.Key)
	b.Follow("header form button")
	b.Base = issuer
	visit() // from a page, so the dashboard asks first
	b.Holds("main", "Continue only if")
	b.Follow("main button")
	b.Holds(".fault", "This link has been used")
}

func TestDashboardDrainsANodeAndSurvivesItsLeader(t *testing.T) {
	c := ownCluster(t)
	failed := c.Run(t, 0, api.TaskRequest{Image: harness.Busybox, Command: harness.Sh("echo broken >&2; false")})
	c.Run(t, 0, api.TaskRequest{Image: harness.Busybox, Command: []string{"true"}})
	b := signedIn(t, c.Cluster, 0)
	onlyItsNode := fmt.Sprintf("[...document.querySelectorAll('#nodes tbody tr')].map((e) => e.id).join() === 'n-%s'", failed.Node)
	b.Follow("header a[href='/ui/nodes']")
	b.Follow(".tabs a[href$='zone=" + failed.Zone + "']")
	b.Until("one zone is listed", onlyItsNode)
	b.Follow("#filter .do a")
	b.Type("#find", failed.Node)
	b.Follow("#find")
	b.Until("one node is found", onlyItsNode)
	b.Follow("#nodes .subject")
	b.Holds("#t-"+failed.ID, "failed")
	confirm(b, "#drain")
	b.Holds("#why", "is drained")
	b.Calm()

	// Another port of the same host is the same site, so the browser sends the session with its form.
	other := c.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `<html><form method=post action="%s/ui/nodes/%s/undrain"><button>Go</button></form>`, c.Endpoints[0], failed.Node)
	}))
	b.Do(chromedp.Navigate(other.URL))
	b.Follow("button")
	b.Holds("main", "sent by another site")
	b.Open("/ui/nodes/" + failed.NodeName)
	b.Follow("#undrain button")
	b.Holds("#why", "is healthy")

	history := func(finished string) {
		b.Until("the history is whole", "[...document.querySelectorAll('#charts strong')].slice(0, 2).map((e) => e.textContent).join() === '"+finished+",1'")
		b.Holds("#failures", "broken")
	}
	leader := c.KillLeader(t)
	dead := slices.IndexFunc(c.Endpoints, func(e string) bool { return strings.HasSuffix(e, leader.HTTP) })
	b.Base = c.Endpoints[(dead+1)%3]
	b.Open("/ui/")
	history("2")
	if _, stderr, code := c.Ecsctl("run", harness.Busybox, "true"); code != 0 {
		t.Fatal(stderr)
	}
	history("3")
	b.Holds("#verdict.bad", "The control node "+leader.Name+" is unreachable.")

	// A page whose own node dies says so, and continues when that is back.
	c.Restart(t, leader)
	own := c.Nodes[slices.IndexFunc(c.Nodes, func(n harness.Node) bool { return n.HTTP != "" && strings.HasSuffix(b.Base, n.HTTP) })]
	harness.Signal(t, own.PID, syscall.SIGKILL)
	b.Holds("#stale", "does not respond")
	c.Restart(t, own)
	b.Until("the page is up to date", "document.getElementById('stale').textContent === ''")
	history("3")
}

func TestDashboardGivesALinkToAWebServer(t *testing.T) {
	c := sharedCluster(t).withNewKey(t, api.RoleRun)
	task := c.Start(t, 0, api.TaskRequest{Image: harness.Busybox, Exec: true, Timeouts: api.Timeouts{Grace: new(api.Duration)},
		Command: harness.Sh("echo '<h1>hello</h1>' >/tmp/index.html; httpd -p 8000 -h /tmp; until cat /tmp/go 2>/dev/null; do sleep 0.1; done; sleep 300")})
	defer c.Cancel(t, 0, task.ID)
	b := signedIn(t, c, 0)
	b.Open("/ui/tasks/" + task.ID)
	b.Type("#port", "8000")
	b.Type("#lifetime", "7")
	c.Script(t, "ecsctl exec "+task.ID+" sh -c 'echo updated >/tmp/new; mv /tmp/new /tmp/go'").Prints(t, "")
	b.Holds("#stdout", "updated")
	b.Until("updates keep the choice and the focus", "document.activeElement.value === '168h'")
	b.Follow("#link button")
	b.Holds("#url", "//8000-"+task.ID+".")
	b.Calm()
	b.Until("the link opens in this tab", "!(document.getElementById('open').target = '')")
	b.Follow("#open")
	b.Holds("h1", "hello")
}

func TestDashboardPausesAndResumesASandbox(t *testing.T) {
	c := sharedCluster(t).withNewKey(t, api.RoleRun)
	box := c.Start(t, 0, api.TaskRequest{Image: harness.Busybox, Idle: true})
	b := signedIn(t, c, 0)
	b.Open("/ui/tasks/" + box.ID)
	b.Holds("#why", "accepts commands")
	confirm(b, "#pause")
	b.Holds("#why", "It expires on")
	b.Follow("#resume button")
	b.Holds("#why", "accepts commands")
	confirm(b, "#stop")
	b.Holds("#why", "cancelled")
}
