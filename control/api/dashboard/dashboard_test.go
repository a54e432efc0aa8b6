package dashboard

import (
	"io/fs"
	"regexp"
	"strings"
	"testing"
	"time"

	"ecs/proto/api"
)

func TestTheWaterfallHasEveryPartInOrder(t *testing.T) {
	ms := func(f float64) *float64 { return &f }
	w := waterfallOf(&api.Times{Accepted: ms(1), Queued: ms(0), Create: ms(9), Run: ms(80), Reported: ms(0.01), Transfer: ms(10), Total: ms(100.01)})
	at := 0.0
	names := make([]string, 0, len(w.Parts))
	for _, p := range w.Parts {
		names = append(names, p.Name)
		if p.MS == 0 && p.Width != 0 || p.MS > 0 && p.Width < minWidth {
			t.Errorf("%s took %g ms and has the width %g", p.Name, p.MS, p.Width)
		}
		if p.Begin < at-minWidth || p.Begin+p.Width > 1000.001 {
			t.Errorf("%s is drawn from %g to %g, want it after %g and within 1000", p.Name, p.Begin, p.Begin+p.Width, at)
		}
		at = p.Begin + p.Width
	}
	if got := strings.Join(names, " "); got != "accepted queued create run reported transfer" || w.Total != 100.01 {
		t.Errorf("got parts %s, total %g", got, w.Total)
	}
	if w := waterfallOf(&api.Times{}); len(w.Parts) != 0 || w.Total != 0 {
		t.Errorf("got %+v for empty timings", w)
	}
}

// The browser would block these because of the Content-Security-Policy, and report that
// only in its console.
func TestPagesHaveNoInlineScriptsStylesOrForeignURLs(t *testing.T) {
	bad := regexp.MustCompile(`(?i)<style|\sstyle=|\son[a-z]+=|javascript:|https?://|innerHTML|outerHTML|insertAdjacentHTML|document\.write|\beval\(|setInterval`)
	for _, dir := range []struct {
		files fs.FS
		name  string
	}{{templateFiles, "templates"}, {assetFiles, "assets"}} {
		err := fs.WalkDir(dir.files, dir.name, func(name string, e fs.DirEntry, err error) error {
			if err != nil || e.IsDir() {
				return err
			}
			text, err := fs.ReadFile(dir.files, name)
			for _, found := range bad.FindAllString(strings.ReplaceAll(string(text), "http://www.w3.org/2000/svg", ""), -1) {
				t.Errorf("%s contains %q", name, found)
			}
			if n := strings.Count(string(text), "\n"); n > 400 {
				t.Errorf("%s has %d lines", name, n)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

func TestAssetURLsContainAHash(t *testing.T) {
	built := builtAssets()
	if !strings.HasPrefix(built.base, "/ui/assets/") || len(built.files) < 5 {
		t.Errorf("got %d assets at %s", len(built.files), built.base)
	}
	for name, a := range built.files {
		if a.kind == "" || a.body == "" {
			t.Errorf("%s: kind %q, %d bytes", name, a.kind, len(a.body))
		}
	}
}

func TestNextAcceptsOnlyPagesOfTheDashboard(t *testing.T) {
	tn := new(request)
	for asked, want := range map[string]string{
		"": "/ui/", "/ui/tasks?state=running": "/ui/tasks?state=running", "/ui/tasks/x": "/ui/tasks/x",
		"//evil.example/ui/": "/ui/", "https://evil.example/ui/": "/ui/", "/v2/tasks": "/ui/", "/ui/../v2/tasks": "/ui/",
		`/ui/\evil`: "/ui/", "/ui/sign-out": "/ui/", "javascript:alert(1)": "/ui/", "/ui//evil.example": "/ui/", "/ui/%2e%2e/x": "/ui/",
	} {
		if got := tn.next(asked); got != want {
			t.Errorf("next %q: got %q, want %q", asked, got, want)
		}
	}
}

func TestNumbersAreFormattedForPeople(t *testing.T) {
	for _, c := range []struct{ got, want string }{
		{size(0), "0 B"}, {size(1023), "1023 B"}, {size(1536), "1.5 KiB"}, {size(64 << 30), "64 GiB"}, {size(300 << 20), "300 MiB"},
		{milliseconds(1234.56), "1,234.6 ms"}, {milliseconds(46_800_000), "13 h"},
		{count(12), "12"}, {count(123456), "123,456"},
		{shell([]string{"sh", "-c", "echo 'hi'; \x1b[1m"}), `sh -c 'echo '"'"'hi'"'"'; '`}, {shell([]string{""}), "''"},
		{short("01m2345678901234567890"), "…34567890"}, {short("a1"), "a1"},
		{durationMS(1500), "1.5 s"}, {durationMS(120_000), "2 min"}, {durationMS(70_000), "1 min 10 s"}, {durationMS(-5), "0 ms"}, {cores(250), "0.25"},
	} {
		if c.got != c.want {
			t.Errorf("got %q, want %q", c.got, c.want)
		}
	}
}

func TestWaitingIncludesTheTimeBetweenAttempts(t *testing.T) {
	at := func(seconds int64) time.Time { return time.Unix(seconds, 0) }
	r := taskRow{Task: api.Task{State: api.StateFinished, SubmittedAt: at(0), FinishedAt: at(50),
		Attempts: []api.Attempt{{Placed: at(2), Ended: at(10)}, {Placed: at(30), Started: at(35), Ended: at(50)}}}}
	if r.Waited() != "22 s" || r.Ran() != "15 s" {
		t.Errorf("it has waited %s and run %s", r.Waited(), r.Ran())
	}
}
