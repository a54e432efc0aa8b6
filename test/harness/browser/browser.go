//go:build full

// Package browser starts a headless Chromium for tests of web pages.
package browser

import (
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"testing/fstest"
	"time"

	"github.com/chromedp/chromedp"

	"ecs/test/harness/programs"
)

// lifetime ends a test that waits for something that its page never shows.
const lifetime = 5 * time.Minute

// loopbackOnly leads the reserved domains to this machine, and keeps the browser from looking up any other name.
const loopbackOnly = "MAP *.test 127.0.0.1, MAP *.example 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE localhost, EXCLUDE *.localhost, EXCLUDE 127.0.0.1"

// costlyFeatures prepare parts of the browser's own window, which would take more processor time than the pages of the tests.
const costlyFeatures = "Translate,WebUIOmniboxPopup,WebUIOmniboxAimPopup,InitialWebUI,WebUIReloadButton,SpareRendererForSitePerProcess"

// Trusting makes a browser accept one certificate. A browser that merely ignored the error would cache no answers.
func Trusting(cert *x509.Certificate) chromedp.ExecAllocatorOption {
	sum := sha256.Sum256(cert.RawSubjectPublicKeyInfo)
	return chromedp.Flag("ignore-certificate-errors-spki-list", base64.StdEncoding.EncodeToString(sum[:]))
}

// headlessShell is Debian's build of Chromium without the browser's own window. It needs a third of the processor time.
const headlessShell = "/usr/lib/chromium/chromium-headless-shell"

// Whole starts the complete browser, for tests of what the headless shell lacks, such as prefetching.
func Whole() chromedp.ExecAllocatorOption { return chromedp.ExecPath("") }

// Start returns the context of a tab in a new Chromium, which starts with the first action.
// The listener gets the tab's events. The browser and its files are removed
// when the test ends.
func Start(t testing.TB, listener func(event any), options ...chromedp.ExecAllocatorOption) context.Context {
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
	flags := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.Flag("headless", "new"), chromedp.UserDataDir(newProfile(t)), chromedp.Env("TMPDIR="+temp),
		chromedp.Flag("host-resolver-rules", loopbackOnly), chromedp.Flag("no-proxy-server", true), chromedp.Flag("disable-features", costlyFeatures))
	if _, err := os.Stat(headlessShell); err == nil { // Ubuntu has no such package.
		flags = append(flags, chromedp.ExecPath(headlessShell))
	}
	flags = append(flags, options...)
	if os.Geteuid() == 0 {
		flags = append(flags, withoutNetlink(t), chromedp.NoSandbox) // the sandbox does not work for root
	}
	// The test's context ends before the clean-up, which would kill the browser while its
	// other processes still write files.
	ctx, cancel := chromedp.NewExecAllocator(context.WithoutCancel(t.Context()), flags...)
	t.Cleanup(cancel)
	ctx, cancel = context.WithTimeout(ctx, lifetime)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewContext(ctx, chromedp.WithListener(listener))
	t.Cleanup(cancel)
	t.Cleanup(func() { _ = chromedp.Cancel(ctx) }) // first, so that the browser ends normally
	return ctx
}

// newProfile returns the directory of a profile in which pages may prefetch others. Chrome permits that, but Debian switches it off.
func newProfile(t testing.TB) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, fstest.MapFS{"First Run": {}, "Default/Preferences": {Data: []byte(`{"net":{"network_prediction_options":0}}`)}}); err != nil {
		t.Fatal(err)
	}
	return dir
}

// withoutNetlink starts the browser through the command nonetlink, which explains why.
func withoutNetlink(t testing.TB) chromedp.ExecAllocatorOption {
	t.Helper()
	dir := t.TempDir()
	if err := programs.Install(t.Context(), dir, "ecs/test/harness/browser/nonetlink"); err != nil {
		t.Fatal(err)
	}
	return chromedp.ModifyCmdFunc(func(cmd *exec.Cmd) {
		cmd.Args = append([]string{"nonetlink", cmd.Path}, cmd.Args[1:]...)
		cmd.Path = filepath.Join(dir, "nonetlink")
		cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	})
}
