//go:build full

package apidocs

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"
	cdplog "github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"ecs/control/api/docs"
	"ecs/control/api/route"
	"ecs/test/harness/browser"
	harness "ecs/test/harness/cluster"
)

// reader uses the reference in a browser.
type reader struct {
	*testing.T
	ctx context.Context
	url string
}

// newReader fails the test if the page logs an error, which a violation of its policy is, or
// requests anything but itself.
func newReader(t *testing.T) reader {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := docs.ServePage(w, &route.Request{Request: r}); err != nil {
			t.Error(err)
		}
	}))
	t.Cleanup(server.Close)
	url := server.URL + "/docs"
	var events sync.Map
	t.Cleanup(func() {
		if _, seen := events.LoadAndDelete("request " + url); !seen {
			t.Error("the request for the page was not seen, so others would not be either")
		}
		for event := range events.Range {
			t.Errorf("unexpected %s", event)
		}
	})
	return reader{t, browser.Start(t, func(e any) {
		switch e := e.(type) {
		case *network.EventRequestWillBeSent:
			events.Store("request "+e.Request.URL, true)
		case *cdplog.EventEntryAdded:
			if e.Entry.Level == "error" {
				events.Store("error: "+e.Entry.Text, true)
			}
		case *runtime.EventExceptionThrown:
			events.Store(fmt.Sprint("exception: ", e.ExceptionDetails.Exception.Description), true)
		}
	}), url}
}

func (r reader) do(steps ...chromedp.Action[chromedp.Void]) {
	r.Helper()
	if err := chromedp.Do(r.ctx, steps...); err != nil {
		r.Fatal(err)
	}
}

// open loads the page anew, as a link from another site does.
func (r reader) open(fragment string) {
	r.Helper()
	r.do(chromedp.Navigate("about:blank"), chromedp.Navigate(r.url+fragment))
}

// press presses keys, after it has moved the focus to an element.
func (r reader) press(selector, keys string) {
	r.Helper()
	r.gets(fmt.Sprintf("document.querySelector(%q).focus(), document.activeElement.matches(%[1]q)", selector), "true")
	r.do(chromedp.KeyEvent(keys))
}

// find presses the key of the search, and then other keys. KeyEvent would type the slash even
// though the page prevents that.
func (r reader) find(keys string) {
	r.Helper()
	if _, err := chromedp.Call(r.ctx, input.DispatchKeyEvent, input.DispatchKeyEventParams{Type: "keyDown", Key: "/", Text: "/"}); err != nil {
		r.Fatal(err)
	}
	r.do(chromedp.KeyEvent(keys))
}

// gets waits until the text of an expression's value begins with want.
func (r reader) gets(expression, want string) {
	r.Helper()
	var got string
	var err error
	defer func() {
		if r.Failed() {
			r.Logf("got %q, %v", got, err)
		}
	}()
	harness.Within(r.T, 20*time.Second, expression+" is "+want, func() bool {
		got, err = chromedp.Run(r.ctx, chromedp.Evaluate[string]("String(("+expression+"))"))
		return strings.HasPrefix(got, want)
	})
}

// sees waits until the first element of a selector that is on the screen begins with a text.
func (r reader) sees(selector, text string) {
	r.Helper()
	r.gets(fmt.Sprintf(`[...document.querySelectorAll(%q)].find((e) => {
		const box = e.getBoundingClientRect();
		return e.contains(document.elementFromPoint(box.left + 12, box.top + 12));
	})?.innerText.trim()`, selector), text)
}

func TestReferenceInABrowser(t *testing.T) {
	shared := newReader(t)
	for _, tt := range []struct {
		name string
		use  func(reader)
	}{
		{"first screen", reader.firstScreen}, {"links", reader.links}, {"sidebar", reader.sidebar}, {"search", reader.search},
		{"tabs", reader.tabs}, {"phone", reader.phone}, {"without script", reader.withoutScript},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r := reader{t, shared.ctx, shared.url}
			r.do(chromedp.EmulateViewport(1366, 768))
			tt.use(r)
		})
	}
}

func (r reader) firstScreen() {
	r.open("")
	r.sees(".request pre", "curl -u")
	r.sees(".reply .string", `"01`)
	r.gets("document.documentElement.scrollHeight < 2 * innerHeight", "true")
	r.gets("/measured|benchmark/.test(document.body.innerText)", "false")
	r.do(chromedp.KeyEvent(kb.Tab + kb.Enter))
	r.sees("h1:focus", "Run a command")
}

func (r reader) links() {
	r.open("#queue_full")
	r.sees(":target + dd", "The queue is full")
	for fragment, title := range map[string]string{"#GET-v2-tasks-id": "Get or wait", "#POST-v1-1-tasks": "Run a task", "#schema-Task": "Task", "#unknown": "Run a command"} {
		r.open(fragment)
		r.sees("h1", title)
	}
}

func (r reader) sidebar() {
	r.open("")
	r.press("nav details:has([href='#POST-v2-batches']) summary", kb.Enter+kb.Tab+kb.Enter)
	r.sees("h1", "Submit a batch")
	r.sees("[aria-current]", "Submit a batch")
	r.gets("document.title", "Submit a batch")
	r.do(chromedp.KeyEvent(kb.Tab))
	r.gets("document.activeElement.closest('article')?.id", "POST-v2-batches")
	r.gets("history.back()", "undefined")
	r.sees("h1", "Run a command")
	r.sees("[aria-current]", "Quick start")
}

func (r reader) search() {
	r.open("")
	r.find("drain node" + kb.ArrowDown + kb.ArrowDown + kb.Enter)
	r.sees("h1:focus", "Undrain a node")
	r.sees("[aria-current]", "Undrain a node")
	r.find("GET /v2/keys" + kb.Enter)
	r.sees("h1:focus", "List API keys")
	r.sees("[aria-current]", "List API keys")
	r.find("resources.memory" + kb.Enter)
	r.sees("#POST-v2-tasks tr:focus", "memory")
	r.sees("[aria-current]", "Submit a task")
	r.find("no_leader" + kb.Enter)
	r.sees("dt:focus", "503 no_leader")
	r.sees("[aria-current]", "Errors and outcomes")
	r.find("<b>([")
	r.sees("#found", "Nothing matches.")
	r.do(chromedp.KeyEvent(kb.Escape))
	r.sees("[aria-current]", "Errors and outcomes")
}

func (r reader) tabs() {
	r.open("")
	r.press("#start [aria-selected=true]", kb.ArrowRight)
	r.sees(".request pre", "import ecs")
	r.open("#GET-v2-nodes")
	r.sees("[aria-selected=true]", "Python")
	r.press(":target [aria-selected=true]", kb.ArrowLeft+kb.ArrowLeft)
	r.sees(".request pre", "nodes, err :=")

	// What is copied is what TestExamplesRunAsPrinted runs, although it is folded and coloured.
	page := httptest.NewRecorder()
	if err := docs.ServePage(page, &route.Request{Request: httptest.NewRequest(http.MethodGet, "/docs", nil)}); err != nil {
		r.Fatal(err)
	}
	examples := examplesOn(r.T, page.Body.String())
	i := slices.IndexFunc(examples, func(e example) bool { return e.call == "GET /v2/nodes" && e.language == "Go" })
	r.gets("navigator.clipboard.writeText = async (text) => { window.copied = text }, true", "true")
	r.press(":target .copy", kb.Enter)
	r.gets("window.copied", examples[i].code)
	r.press(":target .unfold", kb.Enter)
	r.sees(".request pre", "package main")

	r.gets("delete Navigator.prototype.clipboard", "true") // as without HTTPS
	r.press(":target .copy", kb.Enter)
	r.gets("getSelection()", examples[i].code)
}

func (r reader) phone() {
	r.do(chromedp.EmulateViewport(360, 700))
	r.open("")
	r.sees("h1", "Run a command")
	r.do(chromedp.Click(chromedp.CSS("#menu")), chromedp.Click(chromedp.CSS(`nav [href="#POST-v2-tasks"]`)))
	r.sees("h1", "Submit a task")
	r.gets(`[...document.querySelectorAll("article")].map((page) => page.style.display = "block"),
		[...document.querySelectorAll("details")].map((details) => details.open = true),
		"too wide: [" + [...document.querySelectorAll("article")].filter((page) => page.scrollWidth > page.clientWidth).map((page) => page.id) + "]"`, "too wide: []")
}

func (r reader) withoutScript() {
	if _, err := chromedp.Call(r.ctx, emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{Value: true}); err != nil {
		r.Fatal(err)
	}
	r.open("#not_found")
	r.gets("document.title", "ECS API reference") // which the script would have changed
	r.sees(":target + dd", "Not found")
}
