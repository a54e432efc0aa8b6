//go:build full

package system

import (
	"strings"
	"testing"

	harness "ecs/test/harness/cluster"
)

// teamMember returns a function that runs scripts in dir with a new key of a team, and fails the test if one fails.
func teamMember(t *testing.T, dir, team, name, role string) func(script string) string {
	shell := sharedClusterAs(t, `{"role":"`+role+`","team":"`+team+`","name":"`+name+`"}`).shell(dir)
	return func(script string) string {
		t.Helper()
		printed, err := shell(t.Context(), "", "set -e; IMAGE="+harness.Busybox+"\n"+script)
		if err != nil {
			t.Fatalf("%s: %s: %v\n%s", name, script, err, printed)
		}
		return printed
	}
}

func TestAnAdoptedScheduleRunsWithItsFilesAfterItsEarlierKeyWasStopped(t *testing.T) {
	t.Parallel()
	leaver := teamMember(t, t.TempDir(), "adoption", "adoption-leaver", "run")
	mate := teamMember(t, t.TempDir(), "adoption", "adoption-mate", "run")
	leaver(`echo 'cat /in; echo $OWN' >job.sh; echo one >a; echo two >b; printf 'file,password\na,p1\nb,p2\n' >rows.csv
		ecsctl batch run --name prices --schedule '0 0 29 2 *' --table rows.csv --file job.sh:/job.sh --file {file}:/in \
			--secret-env OWN={password} $IMAGE sh /job.sh`)
	mate(`ecsctl schedules adopt prices`)
	if _, stderr, code := sharedCluster(t).Ecsctl("keys", "revoke", "--stop", "adoption-leaver"); code != 0 {
		t.Fatal(stderr)
	}
	got := mate(`ecsctl schedules start prices >log; ecsctl batch results prices 2>log; ecsctl schedules rm prices >log`)
	if want := "one\np1\ntwo\np2\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestTheCommandsThatOnlyLookWorkWithAReadKey(t *testing.T) {
	t.Parallel()
	runner := teamMember(t, t.TempDir(), "lookers", "lookers-runner", "run")
	reader := teamMember(t, t.TempDir(), "lookers", "lookers-reader", "read")
	runner(`ecsctl run --name report --output /out $IMAGE sh -c 'echo printed; echo kept >/out'
		echo item | ecsctl batch run --name prices --output /out $IMAGE sh -c 'echo $0; echo kept >/out'
		ecsctl run --name nightly --schedule '0 0 29 2 *' $IMAGE true`)
	defer runner(`ecsctl schedules rm nightly`)
	for command, want := range map[string]string{
		"tasks ls":                        "report",
		"tasks show report":               "exited",
		"tasks logs -f report":            "printed",
		"wait report":                     "",
		"cp report:/out here && cat here": "kept",
		"batch ls":                        "prices",
		"batch show prices":               "prices",
		"batch results prices":            "item",
		"schedules ls":                    "nightly",
		"schedules show nightly":          "lookers-runner",
		"usage":                           "lookers",
		"dashboard --no-browser":          "sign-in?link=",
		"run $IMAGE true || true":         "needs the role run",
	} {
		if got := reader("ecsctl " + command); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", command, got, want)
		}
	}
}
