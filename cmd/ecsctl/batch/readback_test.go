package batch

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// lacks checks that a text has none of the words.
func lacks(t *testing.T, text string, words ...string) {
	t.Helper()
	for _, word := range words {
		if strings.Contains(text, word) {
			t.Errorf("got %q in %s", word, text)
		}
	}
}

func localFile(t *testing.T, content string) string {
	name := filepath.Join(t.TempDir(), "job.sh")
	if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

func TestAScheduleIsReadBack(t *testing.T) {
	w := newTeam(t)
	const command = "sh /job.sh --sku {sku} --delete-missing"
	w.ecsctl(0, "sku,password\nA7,hush\n", "batch run --name prices --schedule @yearly --csv --table - --parallel 7 "+
		"--rate 2 --memory 1g --retention 3h -e MODE=fast -e URL=u/{sku} --secret-env OWN=hush{password} --secret-env T=hush "+
		"--file "+localFile(t, "the script")+":/job.sh i "+command)
	shown, _ := w.ecsctl(0, "", "schedules show --api-key bob prices")
	mentions(t, strings.Join(strings.Fields(shown), " "), "Command: "+command, "at most 7 items", "2 per second",
		"1GiB memory", "Retention: 3h", "MODE=fast URL=u/{sku}", "Secret variables: T, OWN")
	input, _ := w.ecsctl(0, "", "schedules input --api-key bob prices")
	mentions(t, input, `"args":["A7","--delete-missing"]`, `"row":["A7"]`)
	files, _ := w.ecsctl(0, "", "schedules files --api-key bob prices")
	mentions(t, files, "job.sh", "the script")
	w.ecsctl(0, "", "schedules start prices")
	run, _ := w.ecsctl(0, "", "batch show prices")
	mentions(t, run, command)
	lacks(t, shown+input+files+run, "hush")
}

func TestReplacingAScheduleSaysWhoseItWas(t *testing.T) {
	w := newTeam(t)
	_, stderr := w.ecsctl(0, "a", "batch run --name prices --schedule @yearly old crawl")
	lacks(t, stderr, "replaces", "warning")
	_, stderr = w.ecsctl(1, "a", "batch run --api-key bob --name prices --schedule @daily new")
	mentions(t, stderr, "the key ada", "was not changed", "--replace")
	w.ecsctl(2, "a", "batch run --api-key bob --name prices --replace new")
	_, stderr = w.ecsctl(0, "a", "batch run --api-key bob --name prices --schedule @daily --replace new")
	mentions(t, stderr, "it replaces the schedule of the key ada", `"@yearly" in UTC`, "old:latest crawl {}")
}

func TestATrialIsNotTheResultOfASchedule(t *testing.T) {
	w := newTeam(t)
	w.prints("earlier\n", "earlier", "batch run --name prices i")
	w.ecsctl(0, "night", "batch run --name prices --schedule @yearly i")
	_, stderr := w.ecsctl(1, "", "batch results prices")
	mentions(t, stderr, "has not run yet", "give its ID")
	w.ecsctl(0, "", "schedules start prices")
	w.prints("night\n", "", "batch results prices")
	mentions(t, w.prints("trial\n", "trial", "batch run --name prices i"), "stands for the runs of its schedule")
	w.prints("night\n", "", "batch results prices")
	_, stderr = w.ecsctl(1, "", "batch rm prices")
	mentions(t, stderr, "several batches")
	w.ecsctl(0, "", "schedules rm prices")
	w.prints("night\n", "", "batch results prices")
	w.prints("later\n", "later", "batch run --name prices i")
	w.prints("later\n", "", "batch results prices")
}

func TestANameDoesNotChangeOneOfSeveralBatches(t *testing.T) {
	w := newTeam(t)
	slow := func(key string) string {
		id, _ := w.ecsctl(0, "a\nb\nc", "batch run -d --rate 1/h --name prices --api-key "+key+" i")
		w.ecsctl(0, "", "batch pause "+id)
		return strings.TrimSpace(id)
	}
	adas, bobs := slow("ada"), slow("bob")
	for range 2 { // the second time, only bob's batch is unfinished
		for _, command := range []string{"cancel", "rm", "pause", "resume", "retry", "update --parallel 1"} {
			_, stderr := w.ecsctl(1, "", "batch "+command+" prices")
			mentions(t, stderr, adas, bobs+" of the key bob")
		}
		w.ecsctl(0, "", "batch cancel "+adas)
	}
	w.ecsctl(0, "", "batch cancel --api-key bob prices")
}

func TestARetryWithChangesLeavesItsScheduleUnchanged(t *testing.T) {
	w := newTeam(t)
	w.ecsctl(0, "a!", "batch run --name prices --schedule @yearly i job")
	w.ecsctl(0, "", "schedules start prices")
	w.ecsctl(1, "", "batch results prices")
	_, stderr := w.ecsctl(1, "", "batch retry --failed-only prices")
	lacks(t, stderr, "warning")
	for _, change := range []string{"--file " + localFile(t, "new") + ":/job.sh", "--memory 1g"} {
		_, stderr = w.ecsctl(1, "", "batch retry "+change+" prices")
		mentions(t, stderr, "the schedule prices is unchanged")
	}
	shown, _ := w.ecsctl(0, "", "batch show --last")
	mentions(t, shown, "job {}")
}

func TestFlagsAfterTheImageGetAWarning(t *testing.T) {
	for line, want := range map[string]string{
		"i job --schedule @daily": "--schedule", "i job --memory=1g": "--memory", "i --name a job": "--name",
		"i curl --output /f": "", "-- i job --memory 1g": "", "i ecsctl run --network egress j": "",
		"--cpus 2 i job --cpus 2": "", "i --help": "", "i job schedule": "",
	} {
		_, stderr, status := (&service{}).run("line\n", strings.Fields("run --dry-run "+line)...)
		if status != 0 || strings.Contains(stderr, want+" stands after the image") != (want != "") {
			t.Errorf("%s: got %d, %q, want a warning for %q", line, status, stderr, want)
		}
	}
}
