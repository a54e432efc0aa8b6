package scene_test

import (
	"flag"
	"fmt"
	"html"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"ecs/test/fake/scene"
)

var serve = flag.Duration("serve", 0, "serve the dashboard of last night for this `duration`")

// link matches the links that a reader would try first: the ranges, the bars of failures, and single things.
var link = regexp.MustCompile(`href="(/ui/(?:\?hours=24|tasks\?failed=true[^"]+|schedules|(?:tasks|schedules|batches|nodes)/[^"/]+))"`)

func TestLinksLeadFromTheOverviewToEachCauseOfLastNight(t *testing.T) {
	s := scene.New(t, 6).LastNight()
	if *serve > 0 {
		fmt.Printf("Open %s/ui/ and sign in with the key %s and the secret %s.\n", s.URL, scene.Key, scene.Secret)
		time.Sleep(*serve)
		return
	}
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	client := &http.Client{Jar: jar}
	read := func(resp *http.Response, err error) string {
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		page, err := io.ReadAll(resp.Body)
		if err != nil || resp.StatusCode != http.StatusOK {
			t.Fatalf("%s: got %s, %v", resp.Request.URL, resp.Status, err)
		}
		return html.UnescapeString(string(page))
	}
	read(client.PostForm(s.URL+"/ui/sign-in", url.Values{"key": {scene.Key}, "secret": {scene.Secret}}))

	read(client.Get(s.URL + "/ui/logs?cid=scene")) // each task links to it

	// One page must name both the work and the cause.
	missing := [][2]string{
		{"load-orders", "FATAL: db password expired"},
		{"send-invoices", "key billing-cron was revoked"},
		{"train-ranking", "node worker-6 was not heard from"},
		{"crawl-prices", "needed more than its 256 MiB"},
		{"rebuild-index", "had not finished"},
		{"sales-report", "shop/reports:2.4.1: it is not in the registry"},
	}
	const mostClicks = 3
	clicks := map[string]int{"/ui/": 0}
	for queue := []string{"/ui/"}; len(queue) > 0 && len(missing) > 0; queue = queue[1:] {
		page := read(client.Get(s.URL + queue[0]))
		missing = slices.DeleteFunc(missing, func(cause [2]string) bool {
			return strings.Contains(page, cause[0]) && strings.Contains(page, cause[1])
		})
		for _, match := range link.FindAllStringSubmatch(page, -1) {
			if _, seen := clicks[match[1]]; !seen && clicks[queue[0]] < mostClicks {
				clicks[match[1]] = clicks[queue[0]] + 1
				queue = append(queue, match[1])
			}
		}
	}
	if len(missing) > 0 {
		t.Errorf("no page within %d clicks has %q", mostClicks, missing)
	}
}
