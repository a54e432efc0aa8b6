//go:build long

package state_test

import (
	"os/exec"
	"regexp"
	"testing"

	"ecs/test/simulation/mistake"
)

// TestSeededMistakesAreCaught builds the state machine with a deliberate mistake, and
// expects the model test to fail. The simulated cluster does not produce the necessary
// commands in every run.
func TestSeededMistakesAreCaught(t *testing.T) {
	for name, says := range map[string]string{
		"token": "accepted true, live false",
		"once":  "at most 1 are allowed",
		"key":   "have the same key|existed false, known true", // either message
	} {
		overlay, err := mistake.Overlay(name, t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		out, err := exec.Command("go", "test", "-vet=off", "-overlay", overlay, "-run", "^TestRandomCommandsKeepTheInvariants$", "-count=1", ".", "-seeds", "2").CombinedOutput()
		if err == nil || !regexp.MustCompile(says).Match(out) {
			t.Errorf("with the mistake %s: got %v, want a failure that contains %q\n%s", name, err, says, out)
		}
	}
}
