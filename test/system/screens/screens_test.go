//go:build full

// Package screens looks at every page of the dashboard in Chromium, with clusters whose past is made up.
package screens

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/chromedp/chromedp"

	"ecs/test/fake/scene"
	"ecs/test/harness/browser"
)

var screenshots = flag.String("screenshots", "", "write a picture of every page into this `directory`")

// defects lists what is wrong with the layout and the accessibility of a page.
const defects = `[
	document.documentElement.scrollWidth > innerWidth && 'it is wider than the window',
	document.querySelectorAll('h1').length !== 1 && 'it does not have one main heading',
	...[...document.querySelectorAll('.badge')].map((e) => (!e.textContent.trim() || getComputedStyle(e, '::before').content === 'none') && 'a state lacks words or a symbol'),
	...[...document.querySelectorAll('input:not([type=hidden]), select, textarea')].map((e) => !e.labels.length && !e.ariaLabel && 'a field has no label: ' + e.name),
	...[...document.querySelectorAll('a, button')].map((e) => !e.textContent.trim() && 'a control has no text: ' + e.outerHTML),
	...[...document.querySelectorAll('[id]')].map((e) => document.getElementById(e.id) !== e && 'an id is repeated: ' + e.id),
	...performance.getEntriesByType('resource').map((r) => !r.name.startsWith(location.origin) && 'it loads ' + r.name),
].filter(Boolean)`

func save(t *testing.T, b *browser.Tab, name string, take chromedp.Action[[]byte]) {
	t.Helper()
	if *screenshots == "" {
		return
	}
	picture, err := chromedp.Run(b.Ctx, take)
	if err == nil {
		err = os.WriteFile(filepath.Join(*screenshots, name+".png"), picture, 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func look(t *testing.T, b *browser.Tab, name string) {
	t.Helper()
	grounds := make(map[string]bool)
	for _, view := range []struct {
		name, scheme string
		width        int64
	}{{"light", "light", 1360}, {"dark", "dark", 1360}, {"phone", "light", 375}} {
		b.Scheme(view.scheme)
		b.Do(chromedp.EmulateViewport(view.width, 800))
		grounds[browser.Evaluate[string](b, "getComputedStyle(document.documentElement).backgroundColor")] = true
		for _, defect := range browser.Evaluate[[]string](b, defects) {
			t.Errorf("%s, %s: %s", name, view.name, defect)
		}
		save(t, b, name+"-"+view.name, chromedp.FullScreenshot(100))
	}
	if len(grounds) != 2 {
		t.Errorf("%s has the backgrounds %v, want a light and a dark one", name, grounds)
	}
}

func TestEveryPageInLightDarkAndOnAPhone(t *testing.T) {
	for name, verdict := range map[string][]string{
		"empty": {"Everything is all right"},
		"busy":  {"Everything is all right"},
		"failing": {"things need attention", "worker-5 is set aside for tasks of the team etl", "worker-8 can't run tasks: the disk", "worker-9 has stopped responding",
			"control-3 is unreachable", "failed in the last 5 minutes", "job=etl has waited for", "because 0 of 9"},
	} {
		t.Run(name, func(t *testing.T) {
			s := scene.New(t, 9)
			if name != "empty" {
				s.Work(6000, name == "failing")
			}
			b := browser.NewTab(t, s.URL)
			b.Open("/")
			look(t, b, name+"-sign-in")
			b.SignIn(scene.Key, scene.Secret)
			for _, text := range verdict {
				b.Holds("#verdict", text)
			}
			look(t, b, name+"-overview")
			b.Do(chromedp.EmulateViewport(1360, 1025, chromedp.EmulateScale(1.5)))
			save(t, b, name+"-readme", chromedp.CaptureScreenshot())
			pages := map[string]string{"tasks": "tasks", "batches": "batches", "schedules": "schedules", "images": "images", "secrets": "secrets", "nodes": "nodes", "cluster": "cluster", "usage": "usage", "logs": "logs", "run": "run"}
			maps.Copy(pages, s.Pages)
			for page, path := range pages {
				b.Open("/ui/" + path)
				if page == "task-pulling" {
					b.Holds("#why", "193.0 MiB of 514.0 MiB (37%)")
				}
				look(t, b, name+"-"+page)
				if page == "batch-paused" {
					b.Type("#pace button", "\r")
					look(t, b, name+"-batch-pace")
				}
			}
			b.Calm()
		})
	}
}

func TestThePagesOfAnAdminAndOfAReadKey(t *testing.T) {
	s := scene.New(t, 9).Work(600, true).AddKeys(990)
	admin := browser.NewTab(t, s.URL)
	admin.SignIn(scene.Admin, scene.Secret)
	admin.Open("/ui/keys")
	admin.Holds("#keys", "Team analytics-000")
	look(t, admin, "keys")
	admin.Open("/ui/keys?find=analytics-000")
	look(t, admin, "keys-of-a-team")
	admin.Calm()

	reader := browser.NewTab(t, s.URL)
	reader.SignIn(scene.Reader, scene.Secret)
	for name, path := range map[string]string{"overview": "", "tasks": "tasks", "schedule": "schedules/stock-report"} {
		reader.Open("/ui/" + path)
		look(t, reader, "read-"+name)
	}
	reader.Open("/ui/tasks?failed=true")
	reader.Open(browser.Evaluate[string](reader, "document.querySelector('#tasks .subject').pathname"))
	look(t, reader, "read-task")
	reader.Calm()
}

func TestABarOfLastNightLeadsToItsTasks(t *testing.T) {
	b := browser.NewTab(t, scene.New(t, 6).LastNight().URL)
	b.SignIn(scene.Key, scene.Secret)
	b.Open("/ui/?hours=24")
	look(t, b, "night-overview")
	b.Open(browser.Evaluate[string](b, "document.querySelector('.chart.bad a[href]').getAttribute('href')"))
	b.Holds("#tasks", "load-orders")
	look(t, b, "night-tasks")
	b.Open(browser.Evaluate[string](b, "document.querySelector('#tasks .subject').pathname"))
	b.Holds("h1", "load-orders")
	look(t, b, "night-task")
	b.Open(browser.Evaluate[string](b, "location.pathname") + "?attempt=1")
	b.Holds("#output", "password expired")
	look(t, b, "night-attempt")
	b.Open("/ui/schedules/rebuild-index?owner=team:search")
	look(t, b, "night-schedule")
	b.Open("/ui/nodes/worker-6")
	look(t, b, "night-node")
	b.Calm()
}

// BenchmarkOverview opens the overview of a small and of a very large cluster in turns. It reports the medians
// of the time until the page has loaded and of the server's part in that, and their ratios.
func BenchmarkOverview(b *testing.B) {
	scenes := []*scene.Scene{scene.New(b, 3).Work(95, false), scene.New(b, 1000).Work(93_000, false)}
	b.Logf("%d finished tasks and 3 nodes, against %d and 1,000", scenes[0].Finished(), scenes[1].Finished())
	var tabs [2]*browser.Tab
	for i, s := range scenes {
		tabs[i] = browser.NewTab(b, s.URL)
		tabs[i].SignIn(scene.Key, scene.Secret)
	}
	times := map[string]*[2][]float64{"open": {}, "server": {}}
	for b.Loop() {
		for i, tab := range tabs {
			tab.Open("/ui/")
			tab.Holds("#zones", "worker-1")
			const timing = "performance.getEntriesByType('navigation').map((e) => ({open: e.loadEventStart, server: e.responseStart - e.requestStart}))[0]"
			for name, ms := range browser.Evaluate[map[string]float64](tab, timing) {
				times[name][i] = append(times[name][i], ms)
			}
		}
	}
	median := func(all []float64) float64 { return slices.Sorted(slices.Values(all))[len(all)/2] }
	for name, of := range times {
		small, large := median(of[0]), median(of[1])
		for unit, value := range map[string]float64{"small-ms": small, "large-ms": large, "ratio": large / small} {
			b.ReportMetric(value, fmt.Sprint(name, "-", unit))
		}
	}
}
