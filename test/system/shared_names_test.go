//go:build full

package system

import (
	"strings"
	"testing"
)

// refusedBy begins a script with a function that runs a command which must fail, and prints its message.
const refusedBy = `refused() { if "$@" 2>&1; then echo "this has succeeded: $*"; exit 1; fi; }` + "\n"

func wantParts(t *testing.T, got string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(got, strings.TrimSpace(part)) {
			t.Errorf("got %q, want it to contain %q", got, part)
		}
	}
}

func TestANameNeverEndsATeamMatesSandbox(t *testing.T) {
	t.Parallel()
	ada := teamMember(t, t.TempDir(), "boxes", "boxes-ada", "run")
	bob := teamMember(t, t.TempDir(), "boxes", "boxes-bob", "run")
	const open = `ecsctl run -d --idle --name box --cpus 0.1 $IMAGE 2>log`
	adas, bobs := ada(open), bob(open)
	wantParts(t, ada(refusedBy+"refused ecsctl exec box true"), "ecsctl kill ID")
	for _, command := range []string{"exec box true", "cp box:/etc/passwd .", "pause box", "logs box", "kill box"} {
		wantParts(t, ada(refusedBy+"refused ecsctl "+command), "several unfinished", adas, bobs, "boxes-bob")
	}
	ada("ecsctl kill " + adas)
	wantParts(t, ada(refusedBy+"refused ecsctl kill box"), "another key", adas, bobs)
	wantParts(t, bob("ecsctl exec box echo alive; ecsctl kill box"), "alive", bobs)
}

func TestATeamMateDoesNotTakeOverTheNameOfASchedule(t *testing.T) {
	t.Parallel()
	ada := teamMember(t, t.TempDir(), "nights", "nights-ada", "run")
	bob := teamMember(t, t.TempDir(), "nights", "nights-bob", "run")
	const store = `ecsctl run --name prices --schedule '0 0 29 2 *' `
	ada(store + `$IMAGE echo old; ` + store + `$IMAGE echo night`)
	defer ada(`ecsctl schedules rm prices`)
	trial := bob(`echo 600 | ecsctl batch run -d --name prices $IMAGE sleep 2>log`)
	defer bob(`ecsctl batch cancel -d ` + trial)
	wantParts(t, bob(refusedBy+`refused `+store+`$IMAGE echo other`), "nights-ada", "--replace")

	ada(`ecsctl schedules start prices; ecsctl batch results prices`)
	bob(`echo trial | ecsctl batch run --name prices $IMAGE echo; ecsctl run --name prices $IMAGE echo trial`)
	if got := ada(`ecsctl batch results prices 2>log; ecsctl logs prices 2>log`); got != "night\nnight\n" {
		t.Errorf("the results of the schedule are %q", got)
	}
	wantParts(t, bob(refusedBy+`refused ecsctl batch rm prices`), "several batches", trial)
	wantParts(t, bob(store+`--replace $IMAGE echo other`), "it replaces the schedule of the key nights-ada")
}
