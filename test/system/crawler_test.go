//go:build full

package system

import (
	"fmt"
	"maps"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	harness "ecs/test/harness/cluster"
	"ecs/test/harness/internet"
	"ecs/test/harness/runbook"
)

// TestCrawlerPage runs the program and the commands of docs/batches/examples.md against a site of its own.
func TestCrawlerPage(t *testing.T) {
	t.Parallel()
	const page = "../../docs/batches/examples.md"
	program := runbook.Listings(t, page, "shell")[0]
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "crawl.sh"), []byte(program), 0o644); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { removeImage(t, "ecs.internal/crawler") })
	site := &shop{visits: map[string]int{}}
	in := internet.New(t)
	address := in.Addr.String()
	in.Mux.Handle(address+"/", site)
	c := ownCluster(t, "--set", "agent.egress_allow="+in.Subnet.String())
	t.Run("steps", func(t *testing.T) { runNightlySteps(t, c, in) })
	r := runbook.NewRunner(t, runbook.Cluster, c.shell(dir), page)
	r.Names["busybox"], r.Names["shop.example.com"] = harness.Busybox, address

	for _, section := range []string{"A crawler", "Crawl a list", "Retry the failures"} {
		r.Run("examples.md", section)
	}
	site.mu.Lock()
	if want := map[string]int{"/tea": 2, "/coffee": 1, "/cocoa": 2, "/juice": 1}; !maps.Equal(site.visits, want) {
		t.Errorf("visits after the retry: got %v, want %v", site.visits, want)
	}
	site.mu.Unlock()
	r.Run("examples.md", "Follow the links")
	for i, name := range []string{"tea", "coffee", "cocoa", "juice"} {
		if got, err := os.ReadFile(filepath.Join(dir, fmt.Sprintf("pages/%06d/page.html", i))); string(got) != shopPage("/"+name) {
			t.Errorf("the copy of %s: got %q, %v", name, got, err)
		}
	}
	r.Run("examples.md", "Crawl every night")
}

// shop is a site whose page /cocoa fails the first time, and whose pages below /members need a token.
type shop struct {
	mu     sync.Mutex
	visits map[string]int
}

func (s *shop) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.visits[r.URL.Path]++; r.URL.Path == "/cocoa" && s.visits["/cocoa"] == 1 {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	if strings.HasPrefix(r.URL.Path, "/members/") && r.Header.Get("X-Token") != "swordfish" {
		w.WriteHeader(http.StatusForbidden)
		return
	}
	fmt.Fprint(w, shopPage(r.URL.Path))
}

func shopPage(at string) string {
	return fmt.Sprintf("<title>%s</title>\n<a href=\"/tea\">Tea</a>\n<a href=\"%s/dark\">Dark</a>\n", titleOf(path.Base(at)), at)
}

func titleOf(name string) string { return strings.ToUpper(name[:1]) + name[1:] }
