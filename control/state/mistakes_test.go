//go:build full && !race

package state_test

import (
	"os/exec"
	"regexp"
	"testing"
)

// The full tier runs more seeds, except with the race detector: the model test has no concurrency, and takes ten
// times as long with it.
func init() { *seeds = 8 }

// TestSeededMistakesAreCaught builds the state machine with a deliberate mistake, and
// expects the model test to fail. The simulated cluster does not produce the necessary
// commands in every run.
func TestSeededMistakesAreCaught(t *testing.T) {
	for tag, says := range map[string]string{
		"ecs_mistake_token": "accepted true, live false",
		"ecs_mistake_once":  "at most 1 are allowed",
		"ecs_mistake_key":   "have the same key|existed false, known true", // either message
	} {
		out, err := exec.Command("go", "test", "-vet=off", "-tags", tag, "-run", "^TestRandomCommandsKeepTheInvariants$", "-count=1", ".", "-seeds", "2").CombinedOutput()
		if err == nil || !regexp.MustCompile(says).Match(out) {
			t.Errorf("with %s: got %v, want a failure that contains %q\n%s", tag, err, says, out)
		}
	}
}
