//go:build full

// Package browser starts a headless Chromium for tests of web pages.
package browser

import (
	"context"
	"os"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
)

// lifetime ends a test that waits for something that its page never shows.
const lifetime = 2 * time.Minute

// Start returns the context of a tab in a new Chromium, which starts with the first action.
// The options may add a listener for the tab's events. The browser and its files are removed
// when the test ends.
func Start(t testing.TB, options ...chromedp.ContextOption) context.Context {
	t.Helper()
	// The browser leaves files in TMPDIR. The name is short because the directory
	// contains sockets.
	temp, err := os.MkdirTemp("", "tab")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(temp); err != nil {
			t.Error(err)
		}
	})
	flags := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.Flag("headless", "new"), chromedp.UserDataDir(t.TempDir()), chromedp.Env("TMPDIR="+temp))
	if os.Geteuid() == 0 {
		flags = append(flags, chromedp.NoSandbox) // the sandbox does not work for root
	}
	// The test's context ends before the clean-up, which would kill the browser while its
	// other processes still write files.
	ctx, cancel := chromedp.NewExecAllocator(context.WithoutCancel(t.Context()), flags...)
	t.Cleanup(cancel)
	ctx, cancel = context.WithTimeout(ctx, lifetime)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewContext(ctx, options...)
	t.Cleanup(cancel)
	t.Cleanup(func() { _ = chromedp.Cancel(ctx) }) // first, so that the browser ends normally
	return ctx
}
