//go:build full

package system

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"ecs/internal/wait"
	"ecs/test/fake/registry"
	harness "ecs/test/harness/cluster"
)

// slowImage serves an image whose large layer only trickles after its first half, until release is called.
func slowImage(t *testing.T) (image string, release func()) {
	t.Helper()
	content, hub := progImage(t), registry.New()
	content.Files["/noise"] = make([]byte, 4<<20)
	rand.Read(content.Files["/noise"])
	if _, err := hub.Push("slow", "1", content); err != nil {
		t.Fatal(err)
	}
	held, release := context.WithCancel(t.Context())
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		whole := httptest.NewRecorder()
		hub.ServeHTTP(whole, r)
		maps.Copy(w.Header(), whole.Header())
		w.WriteHeader(whole.Code)
		for piece := whole.Body.Len() / 2; whole.Body.Len() > 1<<20 && wait.Sleep(held, 100*time.Millisecond) == nil; piece = 1 << 10 {
			w.Write(whole.Body.Next(piece))
			http.NewResponseController(w).Flush()
		}
		w.Write(whole.Body.Bytes())
	}))
	repo := server.Listener.Addr().String() + "/slow"
	t.Cleanup(func() { server.Close(); removeImage(t, repo) })
	return repo + ":1", release
}

func TestWhoeverWaitsForAnImageSeesItsProgress(t *testing.T) {
	const partly = `[1-9][\d.]* MiB of [\d.]+ MiB \(\d\d%\)`
	says := regexp.MustCompile(partly).MatchString
	image, release := slowImage(t)
	c := ownCluster(t, "--controls", "3", "--agents", "1")
	run := func(args ...string) []string { return append([]string{"run", "--cpus", "0.1"}, args...) }
	ecsctl := func(args ...string) string {
		t.Helper()
		stdout, stderr, code := c.Ecsctl(args...)
		if code != 0 {
			t.Fatalf("ecsctl %v: got status %d: %s", args, code, stderr)
		}
		return strings.TrimSpace(stdout)
	}
	job, box := ecsctl(run("-d", image, "/prog", "print", "ready")...), ecsctl(run("-d", "--idle", image)...)
	for i := range 3 {
		harness.Within(t, time.Minute, "the progress in the record", func() bool {
			p := c.Task(i, job).ImageProgress
			return p != nil && says(p.String())
		})
	}

	var stdout strings.Builder
	piped := c.Command(run(image, "/prog", "print", "ready")...)
	piped.Stdout = &stdout
	stderr, err := piped.StderrPipe()
	if err := errors.Join(err, piped.Start()); err != nil {
		t.Fatal(err)
	}
	defer piped.Process.Kill()
	terminals := map[string]*terminal{
		"run":     c.inTerminal(t, run(image, "/prog", "print", "ready")...),
		"run -it": c.inTerminal(t, run("-it", image, "/prog", "print", "ready")...),
		"exec":    c.inTerminal(t, "exec", box, "/prog", "print", "ready"),
		"logs -f": c.inTerminal(t, "logs", "-f", job),
		"wait":    c.inTerminal(t, "wait", job),
	}
	for name, term := range terminals {
		term.shows("the progress of "+name, "getting the image: "+partly+"$")
	}
	line, _ := bufio.NewReader(stderr).ReadString('\n')
	for name, text := range map[string]string{"a pipe": line, "ps": ecsctl("ps"), "tasks show": ecsctl("tasks", "show", job)} {
		if !says(text) {
			t.Errorf("%s: got %q, want the progress", name, text)
		}
	}
	status := c.startBuild(t, image)
	harness.Within(t, time.Minute, "the progress in the log of a build", func() bool { return says(status()) })

	release()
	for name, term := range terminals {
		if screen := term.shows("the end of "+name, `(ready|0)\s*\[exit 0\]`); strings.Contains(screen, "MiB") {
			t.Errorf("%s has left its progress on the screen:\n%s", name, screen)
		}
	}
	if err := piped.Wait(); err != nil || stdout.String() != "ready" {
		t.Errorf("got %q and %v, want only the program's output", stdout.String(), err)
	}
	if p := c.Task(0, job).ImageProgress; p != nil {
		t.Errorf("got the progress %s for a finished task", p)
	}
}

// startBuild begins to build an E2B template, and returns a function that reads its status and its log.
func (c *cluster) startBuild(t *testing.T, image string) func() string {
	t.Helper()
	call := func(method, path string, body any) []byte {
		status, _, answer := c.Call(0, method, path, body, "X-API-Key", fmt.Sprintf("e2b_%x", c.Key+":"+c.Secret))
		if status >= 300 {
			t.Fatalf("%s %s: got %d %s", method, path, status, answer)
		}
		return answer
	}
	ids := harness.DecodeJSON[map[string]any](t, call(http.MethodPost, "/v3/templates", map[string]any{"name": "slow", "cpuCount": 1, "memoryMB": 128}))
	path := fmt.Sprint("/templates/", ids["templateID"], "/builds/", ids["buildID"])
	call(http.MethodPost, "/v2"+path, map[string]any{"fromImage": image})
	return func() string { return string(call(http.MethodGet, path+"/status", nil)) }
}
