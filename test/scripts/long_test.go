package scripts

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
)

func TestAPassedPhaseIsNotRepeatedForItsCommit(t *testing.T) {
	clone := t.TempDir()
	files := fstest.MapFS{
		".gitignore":       {Data: []byte("bin/\n")},
		"test/scripts/run": {Data: []byte("#!/bin/sh\necho \"$3\" >>\"$RAN\"; eval \"$TESTS\"\n"), Mode: 0o755},
	}
	for _, script := range []string{"long", "setup/lib.sh"} {
		text, err := os.ReadFile(script)
		if err != nil {
			t.Fatal(err)
		}
		files["test/scripts/"+script] = &fstest.MapFile{Data: text, Mode: 0o755}
	}
	if err := os.CopyFS(clone, files); err != nil {
		t.Fatal(err)
	}
	const commit, both = "git add .; git -c user.name=test -c user.email=test@example.com commit -qm test; ", "race_others all_seeds"
	for _, step := range []struct {
		script, ran string
		status      int
	}{
		{"git init -q; " + commit + "PHASES=list long", "", 0},
		{"PHASES='race typo' long", "", 2},
		{"long -run Nothing", both, 0},
		{"ECS_TEST_RUNTIME=docker long", both, 0},
		{"TESTS='exit 2' long", "race_others", 2},
		{"TESTS='test $3 = all_seeds' long", both, 1},
		{"long", "race_others", 0},
		{"long", "", 0},
		{"AGAIN=yes PHASES=seeds TESTS=false long", "all_seeds", 1},
		{"TESTS='touch edited' long", "all_seeds", 0},
		{"rm edited; long", "all_seeds", 0},
		{"touch new; long", both, 0},
		{commit + "long", both, 0},
		{"RAN=/dev/null PHASES= long; PHASES= long | grep -c 'not passed' | grep -x 0", "", 0},
	} {
		log := filepath.Join(t.TempDir(), "ran")
		cmd := exec.CommandContext(t.Context(), "bash", "-c", step.script)
		cmd.Dir, cmd.Env = clone, []string{"PATH=" + clone + "/test/scripts:" + os.Getenv("PATH"), "RAN=" + log, "PHASES=race,seeds"}
		out, _ := cmd.CombinedOutput()
		ran, _ := os.ReadFile(log) // it is missing if no phase has run
		if got := strings.Join(strings.Fields(string(ran)), " "); got != step.ran || cmd.ProcessState.ExitCode() != step.status {
			t.Fatalf("%s: ran %q with %s, want %q with status %d:\n%s", step.script, got, cmd.ProcessState, step.ran, step.status, out)
		}
	}
}
