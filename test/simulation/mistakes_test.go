//go:build full && !race

package simulation_test

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// The full tier runs more seeds, which take about two minutes on two cores. These seeds are left out under
// the race detector, which makes a run ten times as slow.
func init() { *seeds = 100 }

// mistakenSeeds is enough to find a mistake that one run in ten triggers: a fault has to
// hit a node that runs an at-most-once task. The run ends at the first violation.
const mistakenSeeds = "60"

// TestSeededMistakesAreCaught builds the simulation with one deliberate mistake at a time
// and expects it to fail. This shows that the checks can find violations.
func TestSeededMistakesAreCaught(t *testing.T) {
	for _, m := range []struct{ tag, violation string }{
		{"ecs_mistake_margin", "S5:"},
		{"ecs_mistake_key", "S8:"},
		{"ecs_mistake_once", "S6:"},
	} {
		t.Run(m.tag, func(t *testing.T) {
			cmd := exec.Command("go", "test", "-vet=off", "-tags", m.tag, "-run", "^Test(PromisesHoldUnderFaults|AProgramThatEndsSlowlyNeverOverlaps)$", "-count=1", "-failfast", ".", "-seeds", mistakenSeeds)
			cmd.Env = os.Environ()
			out, err := cmd.CombinedOutput()
			if err == nil {
				t.Fatalf("the simulation passed with %s", m.tag)
			}
			if !strings.Contains(string(out), m.violation) {
				t.Fatalf("with %s the simulation failed, but not with %s\n%s", m.tag, m.violation, out)
			}
		})
	}
}
