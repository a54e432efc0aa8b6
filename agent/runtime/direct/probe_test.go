//go:build engine || full

package direct_test

import (
	"archive/tar"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/image"

	"ecs/agent/runtime/direct"
	"ecs/internal/task"
	"ecs/test/images"
)

// The engine's message if the program apparmor_parser is missing, as
// daemon.ensureDefaultAppArmorProfile and aaparser.cmd build it in Engine 20.10 to 29.
const noAppArmor = "AppArmor enabled on system but the docker-default profile could not be loaded: " +
	"running `apparmor_parser apparmor_parser -Kr /var/lib/docker/tmp/docker-default1234` failed with output: \n" +
	`error: exec: "apparmor_parser": executable file not found in $PATH`

func TestEngineThatStartsNothingIsUnfitUntilItDoes(t *testing.T) {
	t.Parallel()
	c := engine(t)
	g := newGate(t, c)
	r := g.runtime(t, newCluster(t, c))
	o := func() result {
		return runRequest(t, r, requestOf(imageOf(t, c, images.Prog), task.Spec{Command: []string{"prog", "exit", "0"}}))
	}
	until := func(what string, ok func(error) bool) {
		t.Helper()
		for deadline := time.Now().Add(30 * time.Second); ; time.Sleep(20 * time.Millisecond) {
			_, err := r.Probe(t.Context())
			if ok(err) {
				return
			}
			if time.Now().After(deadline) {
				t.Fatalf("%s: got %v", what, err)
			}
		}
	}
	g.spoil(func(_ http.Handler, w http.ResponseWriter, r *http.Request) bool {
		if !strings.HasSuffix(r.URL.Path, "/start") {
			return false
		}
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusInternalServerError)
		_ = json.NewEncoder(w).Encode(map[string]string{"message": noAppArmor})
		return true
	})
	if res := o(); res.err == nil {
		t.Fatal("got none, want an error")
	}
	until("unfit, with the remedy", func(err error) bool { return err != nil && strings.Contains(err.Error(), "apt-get install apparmor") })
	g.fault.Store(nil)
	until("fit again", func(err error) bool { return err == nil })
	if res := o(); res.err != nil {
		t.Error(res.err)
	}
}

// Any user may submit an image that does not start.
func TestImageThatDoesNotStartLeavesTheNodeFit(t *testing.T) {
	c := engine(t)
	g := newGate(t, c)
	r := g.runtime(t, newCluster(t, c))
	tried := probes(g, nil)
	var files bytes.Buffer
	if err := tar.NewWriter(&files).Close(); err != nil {
		t.Fatal(err)
	}
	name := fmt.Sprintf("ecs-test/no-start:%d", time.Now().UnixNano())
	said, err := c.ImageImport(t.Context(), image.ImportSource{Source: &files, SourceName: "-"}, name, image.ImportOptions{Changes: []string{"VOLUME /proc/x"}})
	if err != nil {
		t.Fatal(err)
	}
	_, err = io.Copy(io.Discard, said)
	if err := errors.Join(err, said.Close()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if _, err := c.ImageRemove(context.Background(), name, image.RemoveOptions{}); err != nil {
			t.Error(err)
		}
	})
	if res := runRequest(t, r, requestOf(imageOf(t, c, name), task.Spec{Command: []string{"x"}})); res.err == nil {
		t.Fatal("got none, want an error")
	}
	<-tried
	if _, err := r.Probe(t.Context()); err != nil {
		t.Errorf("got %v, want it fit", err)
	}
}

// A fault of one container is not the engine's fault.
func TestOneFailedStartLeavesTheNodeFit(t *testing.T) {
	c := engine(t)
	g := newGate(t, c)
	r := g.runtime(t, newCluster(t, c))
	first := true
	tried := probes(g, func(w http.ResponseWriter) bool {
		defer func() { first = false }()
		if first {
			http.Error(w, `{"message":"device or resource busy"}`, http.StatusInternalServerError)
		}
		return first
	})
	res := runRequest(t, r, requestOf(imageOf(t, c, images.Prog), task.Spec{Command: []string{"prog", "exit", "0"}}))
	if res.err == nil {
		t.Error("got none, want an error")
	}
	<-tried
	if _, err := r.Probe(t.Context()); err != nil {
		t.Errorf("got %v, want it fit", err)
	}
}

func TestCleanupTakesTheImageOfAProbe(t *testing.T) {
	c := engine(t)
	g := newGate(t, c)
	cluster := newCluster(t, c)
	r := g.runtime(t, cluster)
	tried := make(chan struct{}, 8)
	g.spoil(func(_ http.Handler, w http.ResponseWriter, r *http.Request) bool {
		removal := r.Method == http.MethodDelete && strings.Contains(r.URL.Path, "/images/")
		if removal || strings.HasSuffix(r.URL.Path, "/start") {
			http.Error(w, `{"message":"busy"}`, http.StatusInternalServerError)
		}
		if removal {
			tried <- struct{}{}
		}
		return removal || strings.HasSuffix(r.URL.Path, "/start")
	})
	runRequest(t, r, requestOf(imageOf(t, c, images.Prog), task.Spec{Command: []string{"prog", "id"}}))
	<-tried
	if err := r.Close(t.Context()); err != nil {
		t.Error(err)
	}
	left := func() int {
		found, err := c.ImageList(t.Context(), image.ListOptions{All: true, Filters: clusterLabel(cluster)})
		if err != nil {
			t.Fatal(err)
		}
		return len(found)
	}
	before := left()
	if _, err := direct.Cleanup(t.Context(), c, cluster); err != nil {
		t.Error(err)
	}
	if after := left(); before == 0 || after != 0 {
		t.Errorf("images before and after: got %d and %d, want some and none", before, after)
	}
}

// probes reports each end of a probe, whose last step is to remove its image. start, if
// set, sees every start of a container first, as gate.fault does.
func probes(g *gate, start func(http.ResponseWriter) bool) <-chan struct{} {
	ended := make(chan struct{}, 8)
	g.spoil(func(pass http.Handler, w http.ResponseWriter, r *http.Request) bool {
		switch {
		case start != nil && strings.HasSuffix(r.URL.Path, "/start"):
			return start(w)
		case r.Method == http.MethodDelete && strings.Contains(r.URL.Path, "/images/"):
			pass.ServeHTTP(w, r)
			ended <- struct{}{}
			return true
		}
		return false
	})
	return ended
}
