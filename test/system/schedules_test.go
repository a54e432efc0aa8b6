//go:build full

package system

import (
	"testing"

	harness "ecs/test/harness/cluster"
)

// TestScheduledRuns checks with real containers what each run looks up again, and that the clock starts a run.
func TestScheduledRuns(t *testing.T) {
	t.Parallel()
	r := newPageReader(t, "batches/schedules.md", `{"role":"run"}`)
	r.follow("Run a batch or a task on a schedule")
	t.Cleanup(func() { removeImage(t, "ecs.internal/nightly") })
	r.save(t, "job.sh", `echo "$(cat /version /in) $TOKEN $SHARED $OWN" | tr '\n' ' '`)
	r.save(t, "rows.csv", "sku,file,password\n\nA7,a.txt,p1\n")
	r.save(t, "a.txt", "first\n")
	r.save(t, "functions", r.Names.In(`set -e
		exec 2>>log
		trap '[ $? = 0 ] || cat log' EXIT
		release() {
			echo v$1 >version
			printf 'FROM busybox\nCOPY version /\n' >Dockerfile
			ecsctl build -t nightly . >&2
			echo t$1 | ecsctl secrets set TOKEN >&2
		}
		store() {
			ecsctl batch run --name prices --schedule '0 0 29 2 *' --csv --table rows.csv --file job.sh:/job.sh --file {file}:/in \
				--secret TOKEN --secret-env SHARED=s --secret-env OWN={password} ecs.internal/nightly sh /job.sh
		}
		night() { ecsctl schedules start prices >&2; ecsctl batch results --csv prices; }`))
	check := func(script, want string) { t.Helper(); r.check(t, ". ./functions; "+r.Names.In(script), want) }
	const header = "sku,file,outcome,exit_code,stdout\n"

	check(`ecsctl run --name tick --schedule '* * * * *' busybox echo {}; ecsctl run busybox echo by hand`, "by hand\n")
	check(`ecsctl run --name stale --overlap --schedule '* * * * *' busybox echo old; ecsctl schedules pause stale >&2
		ecsctl schedules start stale >&2; ecsctl batch results "$(ecsctl batch ls -q -n 1 stale)"`, "old\n")
	check(`release 1; store; echo second >a.txt; night`, header+`A7,a.txt,exited,0,"v1 first t1 s p1 "`+"\n")
	check(`release 2; night`, header+`A7,a.txt,exited,0,"v2 first t2 s p1 "`+"\n")
	check(`store; night; ecsctl batch retry prices`, header+`A7,a.txt,exited,0,"v2 second t2 s p1 "`+"\n")
	check(`echo sku,file,password >rows.csv; store; night`, header)
	check(`ecsctl batch show --last || echo none; ecsctl logs --last`, "none\nby hand\n")
	check(`ecsctl run --name day --schedule '0 3 29 2 *' --time-zone Asia/Tokyo busybox sh -c 'echo $ECS_SCHEDULED_AT'
		for day in 2024-02-29 2020-02-29; do ecsctl batch results "$(ecsctl schedules start day --at $day)"; done
		ecsctl logs day; ecsctl schedules rm day`,
		"2024-02-29T03:00:00+09:00\n2020-02-29T03:00:00+09:00\n2024-02-29T03:00:00+09:00\nday\n")
	check(`for try in $(seq 90); do ecsctl batch results tick && break; sleep 1; done`, "{}\n")
	check(`for try in $(seq 90); do ecsctl logs stale >&2 || break; sleep 1; done
		ecsctl wait stale || ecsctl batch results stale || grep -c 'was paused' log`, "3\n")
	check(`ecsctl schedules rm tick prices stale; ecsctl schedules ls -q; ecsctl images rm nightly >&2`, "tick\nprices\nstale\n")
}

// TestAScheduleRunsInItsTimeZone uses an image without zone data. The two moments are in summer and in winter.
func TestAScheduleRunsInItsTimeZone(t *testing.T) {
	t.Parallel()
	r := &pageReader{cluster: sharedClusterAs(t, `{"role":"run"}`), dir: t.TempDir()}
	check := func(flags, want string) {
		t.Helper()
		r.check(t, `exec 2>log; ecsctl run --name zone --schedule '0 3 29 2 *' `+flags+" "+harness.Busybox+` \
			sh -c 'for at in 1814482800 1798758000; do date -d @$at +\%FT\%R\%z; done' &&
			ecsctl batch results "$(ecsctl schedules start zone --at 2024-02-29)" || cat log`, want)
	}
	check("--time-zone Europe/Berlin --user 1000", "2027-07-02T01:00+0200\n2027-01-01T00:00+0100\n")
	check("--time-zone Europe/Berlin -e TZ=Asia/Tokyo", "2027-07-02T08:00+0900\n2027-01-01T08:00+0900\n")
	check("", "2027-07-01T23:00+0000\n2026-12-31T23:00+0000\n")
	r.check(t, `ecsctl run --name zone --schedule @daily `+harness.Busybox+` date "+\%F" 2>log || grep -o 'write +%F' log
		ecsctl schedules rm zone`, "write +%F\nzone\n")
}
