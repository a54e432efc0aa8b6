package docker

import (
	"path/filepath"
	"testing"

	"github.com/docker/docker/client"

	"ecs/agent/runtime/container/initwire"
)

// An engine that stops ends its containers with a signal to init, which reports that. If
// a program succeeds without such a signal, the engine is not asked. In this test the
// engine is gone, so every question would find that out.
func TestEngineIsAskedOnlyWhereItMayHaveEndedTheProgram(t *testing.T) {
	gone, err := client.NewClientWithOpts(client.WithHost("unix://" + filepath.Join(t.TempDir(), "gone.sock")))
	if err != nil {
		t.Fatal(err)
	}
	defer gone.Close()
	for name, tt := range map[string]struct {
		exit initwire.Exit
		want bool
	}{
		"by itself":           {initwire.Exit{Code: 0}, false},
		"fails":               {initwire.Exit{Code: 3}, true},
		"signal through init": {initwire.Exit{Code: 0, Passed: true}, true},
		"killed":              {initwire.Exit{Code: 143, Signal: 15}, true},
	} {
		b := &backend{engine: &Engine{client: gone}}
		if got := b.EndedWithEngine(t.Context(), tt.exit); got != tt.want {
			t.Errorf("%s: got %v, want %v", name, got, tt.want)
		}
	}
}
