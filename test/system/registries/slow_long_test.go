//go:build full && long

package registries_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ecs/test/fake/layers"
	objectstore "ecs/test/fake/store"
)

func TestATaskWaitsAsLongAsDockerDoes(t *testing.T) {
	t.Parallel()
	delay := func(d time.Duration) change { return func(x *exchange) { x.delay(d) } }
	all := []behaviour{
		{name: "one connection goes silent for 75 s",
			serve: once(layerKind, func(x *exchange) { x.halfway(func() { x.delay(75 * time.Second) }) })},
		{name: "a layer's first byte takes 70 s", serve: each("GET", layerKind, delay(70*time.Second))},
		{name: "a manifest takes 25 s", serve: each("", manifestKind, delay(25*time.Second))},
		{name: "the configuration takes 70 s", serve: each("GET", configKind, delay(70*time.Second))},
		{name: "a token takes 12 s", access: anyToken, serve: each("", tokenKind, delay(12*time.Second))},
		{name: "a token expires after a minute", access: passwordToken, serve: both(
			tokens(func(t fields) { t["expires_in"] = 60 }),
			func(x *exchange) {
				if x.kind == manifestKind && x.status < 300 {
					x.delay(32 * time.Second)
				}
				if x.tokenAge > time.Minute {
					x.challenge()
				}
			})},
	}
	newStage(t).compare(t, all, 280*time.Second)
}

func TestAMinuteWithoutTheStoreFailsNoTask(t *testing.T) {
	t.Parallel()
	together(t, map[string]func(*testing.T){
		"failing": func(t *testing.T) { withoutTheStore(t, objectstore.Failing) },
		"hanging": func(t *testing.T) { withoutTheStore(t, objectstore.Hanging) },
	})
}

func withoutTheStore(t *testing.T, state objectstore.State) {
	objects := objectstore.New(t)
	s := newStage(t, "--object-store", objects.URL)
	img := newImage(s.program)
	stack := []layers.Layer{layers.Of(img.layers[0].tar), layers.Of(img.layers[1].tar)}
	_, _, err := layers.Push(t.Context(), s.Client(t), "app", stack...)
	must(t, err)
	req := request("ecs.internal/app")

	// The outage outlasts a minute of retries, even if the tasks take some time to begin.
	objects.Set(state)
	defer time.AfterFunc(75*time.Second, func() { objects.Set(objectstore.Working) }).Stop()
	tests := map[string]func(*testing.T){"batch": func(t *testing.T) { s.batch(t, req, 20) }}
	tests["files of items"] = func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "in")
		must(t, os.WriteFile(file, []byte("sent"), 0o644))
		batch := s.Command("batch", "run", "--file", "{}:/in", s.newHub(t, behaviour{}).request().Image, "/cat", "/in")
		batch.Stdin = strings.NewReader(file)
		if out, err := batch.CombinedOutput(); err != nil {
			t.Errorf("ecsctl has not waited for the store: %v\n%s", err, out)
		}
	}
	for runtime, agent := range agents {
		tests[runtime] = func(t *testing.T) { printed(t, s.Run(t, 0, on(agent, req)), img) }
	}
	together(t, tests)
}
