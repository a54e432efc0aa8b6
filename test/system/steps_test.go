//go:build full

package system

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	harness "ecs/test/harness/cluster"
	"ecs/test/harness/internet"
	"ecs/test/harness/runbook"
)

// runNightlySteps runs docs/batches/steps.md, and kills the driver when it asks for the third step. The cluster's
// tasks must be able to reach in.OtherAddr.
func runNightlySteps(t *testing.T, c *cluster, in *internet.Internet) {
	const page = "../../docs/batches/steps.md"
	dir, address := t.TempDir(), in.OtherAddr.String()
	files := map[string][]byte{"night.sh": []byte(runbook.Listings(t, page, "shell")[0]), "ca.pem": in.CA}
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	var mu sync.Mutex
	hits := map[string]int{}
	hit := func(what string) int {
		mu.Lock()
		defer mu.Unlock()
		hits[what]++
		return hits[what]
	}
	in.Mux.HandleFunc(address+"/", func(w http.ResponseWriter, r *http.Request) {
		switch n := hit(r.URL.Path); {
		case r.URL.Path == "/urls":
			fmt.Fprintf(w, "http://%s/tea\nhttp://%[1]s/cocoa\n", address)
		case r.URL.Path == "/load":
			titles, _ := io.ReadAll(r.Body)
			fmt.Fprintf(w, "loaded %d titles\n", bytes.Count(titles, []byte("<title>")))
			hit(string(titles))
		case r.URL.Path == "/cocoa" && n == 1:
			w.WriteHeader(http.StatusServiceUnavailable)
		default:
			fmt.Fprint(w, shopPage(r.URL.Path))
		}
	})

	// Tasks cannot reach their own machine, so the driver goes through a load balancer.
	endpoint, err := url.Parse(c.Endpoints[0])
	if err != nil {
		t.Fatal(err)
	}
	balancer := &httputil.ReverseProxy{Transport: c.HTTP.Transport, FlushInterval: -1,
		Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(endpoint) }}
	in.Mux.HandleFunc(address+"/v2/", func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.Header.Get("Idempotency-Key"), "shop-load-") && hit("requests to load") == 1 {
			killDriver(t, c)
			<-r.Context().Done()
			return
		}
		balancer.ServeHTTP(w, r)
	})

	r := runbook.NewRunner(t, runbook.Cluster, c.shell(dir), page)
	r.Names["busybox"] = harness.Busybox
	r.Names["shop.example.com"], r.Names["ecs.example.com:8448"] = address, address
	r.Run("steps.md", "Store the driver")

	mu.Lock()
	defer mu.Unlock()
	want := map[string]int{"/urls": 1, "/tea": 1, "/cocoa": 2, "requests to load": 2, "/load": 1,
		"<title>Tea</title>\n<title>Cocoa</title>\n": 1}
	if !maps.Equal(hits, want) {
		t.Errorf("got the hits %v, want %v", hits, want)
	}
}

// killDriver kills the processes in the container of the newest run of the schedule.
func killDriver(t *testing.T, c *cluster) {
	run, err := c.Client(t).Batch(t.Context(), "nightly", 0)
	if err != nil {
		t.Error(err)
		return
	}
	for _, process := range c.ContainerOf(t, run.ID+"-000000").Processes() {
		if pid, err := strconv.Atoi(process); err == nil && pid > 0 {
			_ = syscall.Kill(pid, syscall.SIGKILL) // it may have ended with its parent
		}
	}
}
