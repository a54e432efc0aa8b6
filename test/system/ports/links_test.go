//go:build full

package ports

import (
	"fmt"
	"testing"

	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/cdproto/storage"
	"github.com/chromedp/chromedp"

	"ecs/test/harness/browser"
)

// checkLinks shows that the protection of a port does not hinder its users.
func (s *stage) checkLinks(t *testing.T, box sandbox) {
	first := s.browser(t)
	elsewhere := s.bare("chat").Address + "/"

	t.Run("clicked on another site", func(t *testing.T) {
		const rest = "a%2Fb/c%20d?Cache-Control=no-store&x=%26+y;z#part"
		b := visit(withoutCookies(t, first), elsewhere)
		isAt := func(address string) {
			t.Helper()
			b.Until("the server's page is shown", fmt.Sprintf("window.traces && !window.stale && location.href === %q", address))
		}
		click(b, box.URL+rest)
		isAt(box.Address + "/" + rest)
		holds(b, "window.stale = true")
		b.Do(chromedp.Reload())
		isAt(box.Address + "/" + rest)
		click(b, "/next")
		isAt(box.Address + "/next")
		travel(t, b, -1)
		isAt(box.Address + "/" + rest)
		travel(t, b, -1)
		isAt(elsewhere)
		travel(t, b, 1)
		isAt(box.Address + "/" + rest)
		visit(b, box.Address+"/typed")
	})

	t.Run("in a frame of another site", func(t *testing.T) {
		if !embed(visit(withoutCookies(t, first), elsewhere), box.URL).Works {
			t.Error("the page in the frame cannot use fetch or a WebSocket")
		}
	})

	t.Run("address without the token", func(t *testing.T) {
		b := visit(visit(withoutCookies(t, first), box.URL), elsewhere)
		click(b, box.Address+"/path?query#part")
		b.Holds("a", "Continue")
		photograph(t, b, "continue")
		b.Follow("a")
		b.Until("the server's page is shown", fmt.Sprintf("window.traces && location.href === %q", box.Address+"/path?query#part"))
	})
}

// checkManyModules needs HTTP/2, without which a browser makes only 6 requests at once.
func (s *stage) checkManyModules(t *testing.T, box sandbox) {
	b := visit(s.browser(t), box.URL)
	if got := browser.Evaluate[int](b, "import('/modules.js?count=1500').then(() => scripts)"); got != 1500 {
		t.Errorf("got %d modules, want 1500", got)
	}
}

// withoutCookies deletes a browser's cookies, and returns a new tab.
func withoutCookies(t *testing.T, b *browser.Tab) *browser.Tab {
	_, err := chromedp.CallBrowser(b.Ctx, storage.ClearCookies, storage.ClearCookiesParams{})
	must(t, err)
	return b.Another(t)
}

// travel presses the browser's button for back or forward.
func travel(t *testing.T, b *browser.Tab, steps int64) {
	history, err := chromedp.Run(b.Ctx, chromedp.NavigationEntries())
	must(t, err)
	_, err = chromedp.Call(b.Ctx, page.NavigateToHistoryEntry, page.NavigateToHistoryEntryParams{EntryID: history.Entries[history.CurrentIndex+steps].ID})
	must(t, err)
}

// frameReport is what page.mjs tells the page around its frame.
type frameReport struct {
	Traces map[string]string `json:"traces"`
	Works  bool              `json:"works"`
}

func embed(b *browser.Tab, address string) frameReport {
	holds(b, "(onmessage = ({data}) => window.report = data, add('iframe', {src: %q}))", address)
	b.Until("the page in the frame has reported", "window.report")
	return browser.Evaluate[frameReport](b, "report")
}
