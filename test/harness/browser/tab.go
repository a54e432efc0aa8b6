//go:build full

package browser

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	cdplog "github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/cdproto/target"
	"github.com/chromedp/chromedp"
)

// Tab is a browser tab that is used with the keyboard alone. Its methods end the test if they fail.
type Tab struct {
	Base string // the address that Open's paths follow
	Ctx  context.Context

	t          testing.TB
	mu         sync.Mutex
	complaints []string
}

// NewTab starts a browser.
func NewTab(t testing.TB, base string, options ...chromedp.ExecAllocatorOption) *Tab {
	t.Helper()
	b := &Tab{t: t, Base: base}
	b.Ctx = Start(t, b.hear, options...)
	b.takeFocus()
	return b
}

// Another opens a further tab in the same browser, which is closed when t ends.
func (b *Tab) Another(t testing.TB, options ...chromedp.ContextOption) *Tab {
	t.Helper()
	other := &Tab{t: t}
	ctx, cancel := chromedp.NewContext(b.Ctx, append(options, chromedp.WithListener(other.hear))...)
	t.Cleanup(cancel)
	other.Ctx = ctx
	other.takeFocus()
	return other
}

// Popup lets the page open a window, which its scripts then know as popup. It waits until the window has loaded a page.
func (b *Tab) Popup(address string) *Tab {
	b.t.Helper()
	opened := chromedp.WaitNewTarget(b.Ctx, func(*target.Info) bool { return true })
	Evaluate[bool](b, "!!(window.popup = open())")
	select {
	case id := <-opened:
		popup := b.Another(b.t, chromedp.WithTargetID(id))
		Evaluate[string](b, fmt.Sprintf("popup.location = %q", address))
		popup.Until("the window has a page", "location.href !== 'about:blank'")
		return popup
	case <-b.Ctx.Done():
		b.t.Fatal("the page opened no window")
		return nil
	}
}

func (b *Tab) hear(event any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch e := event.(type) {
	case *cdplog.EventEntryAdded:
		b.complaints = append(b.complaints, e.Entry.Text)
	case *runtime.EventExceptionThrown:
		b.complaints = append(b.complaints, "exception: "+e.ExceptionDetails.Text)
	}
}

// takeFocus is needed because a headless window has no focus of its own.
func (b *Tab) takeFocus() {
	b.t.Helper()
	if _, err := chromedp.Call(b.Ctx, emulation.SetFocusEmulationEnabled, emulation.SetFocusEmulationEnabledParams{Enabled: true}); err != nil {
		b.t.Fatal(err)
	}
}

func (b *Tab) fatal(what any) {
	b.t.Helper()
	text, _ := chromedp.Run(b.Ctx, chromedp.Evaluate[string]("location.href + '\\n' + document.body.innerText"))
	b.t.Fatalf("%v\nthe page: %.4000s\nthe console: %.2000s", what, text, strings.Join(b.Complaints(), "\n"))
}

// Do runs actions.
func (b *Tab) Do(steps ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	if err := chromedp.Do(b.Ctx, steps...); err != nil {
		b.fatal(err)
	}
}

// Open loads a page.
func (b *Tab) Open(path string) {
	b.t.Helper()
	b.Do(chromedp.Navigate(b.Base + path))
}

// Evaluate returns the value of a script, or of the promise that it returns.
func Evaluate[T any](b *Tab, script string) T {
	b.t.Helper()
	v, err := chromedp.Run(b.Ctx, chromedp.Evaluate[T](script, chromedp.EvalAwaitPromise))
	if err != nil {
		b.fatal(fmt.Sprintf("%s: %v", script, err))
	}
	return v
}

// Until waits until an expression is true on a page that has loaded.
func (b *Tab) Until(what, expression string) {
	b.t.Helper()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(90 * time.Second); ; <-tick.C {
		ok, err := chromedp.Run(b.Ctx, chromedp.Evaluate[bool]("document.readyState === 'complete' && !!("+expression+")"))
		if err == nil && ok {
			return
		}
		if time.Now().After(deadline) {
			b.fatal(fmt.Sprintf("waited in vain until %s (%s): %v", what, expression, err))
		}
	}
}

// Holds waits until the text of an element contains another.
func (b *Tab) Holds(selector, text string) {
	b.t.Helper()
	b.Until("the page has a text", fmt.Sprintf("document.querySelector(%q)?.textContent.includes(%q)", selector, text))
}

// Focus presses Tab until an element has the focus, and checks that the focus is visible.
func (b *Tab) Focus(selector string) {
	b.t.Helper()
	b.Until("an element exists", fmt.Sprintf("document.querySelector(%q)", selector))
	Evaluate[bool](b, "new Promise((done) => requestAnimationFrame(() => done(true)))") // autofocus comes with a frame
	for range 150 {
		if Evaluate[bool](b, fmt.Sprintf("document.activeElement?.matches(%q) ?? false", selector)) {
			if Evaluate[string](b, "getComputedStyle(document.activeElement).outlineStyle") == "none" {
				b.t.Errorf("%s has the focus, but this is not visible", selector)
			}
			return
		}
		b.Do(chromedp.KeyEvent("\t"))
	}
	b.fatal(selector + " is not reached by Tab")
}

// Type moves the focus to an element, and presses keys.
func (b *Tab) Type(selector, keys string) {
	b.t.Helper()
	b.Focus(selector)
	b.Do(chromedp.KeyEvent(keys))
}

// Follow presses Enter on a link, a button or a field, and waits for the page that this leads to.
func (b *Tab) Follow(selector string) {
	b.t.Helper()
	b.Focus(selector)
	Evaluate[bool](b, "window.left = true")
	b.Do(chromedp.KeyEvent("\r"))
	b.Until("another page has loaded", "!window.left")
}

// SignIn signs in to the dashboard.
func (b *Tab) SignIn(key, secret string) {
	b.t.Helper()
	b.Open("/")
	b.Type("#key", key)
	b.Type("#secret", secret)
	b.Follow("#secret")
	b.SignedInAs(key)
}

// SignedInAs waits until the footer names a key. Its text may have the key's name instead of the id.
func (b *Tab) SignedInAs(key string) {
	b.t.Helper()
	b.Holds(fmt.Sprintf("footer [title=%q]", key), "Signed in as")
}

// Scheme chooses the colour scheme: light or dark.
func (b *Tab) Scheme(name string) {
	b.t.Helper()
	if _, err := chromedp.Call(b.Ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
		Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: name}}}); err != nil {
		b.fatal(err)
	}
}

// Complaints returns the errors that the browser has logged.
func (b *Tab) Complaints() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.complaints)
}

// Calm fails if the browser has logged errors, for example about the page's security policy.
func (b *Tab) Calm() {
	b.t.Helper()
	for _, c := range b.Complaints() {
		b.t.Errorf("on the console: %s", c)
	}
}
