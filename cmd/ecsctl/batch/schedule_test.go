package batch

import (
	"strings"
	"testing"

	"ecs/cmd/ecsctl/internal/cli"
)

func TestMistakesInAScheduleAreRefusedWithoutACluster(t *testing.T) {
	for flags, want := range map[string]string{
		"--name a --schedule=":                          `"0 3 * * *"`,
		"--name a --schedule 0 3 * * *":                 `"0 3 * * *"`,
		"--name a --schedule @daily --time-zone Berlin": "Europe/Berlin",
		"--name a --schedule @daily --schedule @hourly": "only once",
		"--schedule @daily":                             "needs --name",
		"--name= --schedule @daily":                     "cannot be a name",
		"--name a --time-zone UTC":                      "need --schedule",
		"--name a --schedule @daily --key k":            "--key can't be used",
		"--name a --schedule @daily --json":             "give --json to",
		"--name a --schedule @daily --output /out:here": "copies nothing",
	} {
		_, stderr, status := (&service{}).run("line\n", strings.Fields("run --dry-run "+flags+" image")...)
		if status != cli.ExitUsage || !strings.Contains(stderr, want) {
			t.Errorf("%s: got %d, %q, want a refusal with %q", flags, status, stderr, want)
		}
	}
}
