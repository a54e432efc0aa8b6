//go:build full

package system

import (
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	harness "ecs/test/harness/cluster"
	"ecs/test/images"
)

// answers runs ecsctl, and wants an exit status and texts in its output. It returns stdout and stderr together.
func (c *cluster) answers(t *testing.T, status int, line string, texts ...string) string {
	t.Helper()
	out, stderr, code := c.Ecsctl(strings.Fields(line)...)
	said := out + stderr
	if code != status {
		t.Errorf("ecsctl %s: got the status %d, want %d: %s", line, code, status, said)
	}
	for _, text := range texts {
		if !strings.Contains(said, text) {
			t.Errorf("ecsctl %s: got %s, want %q", line, said, text)
		}
	}
	return said
}

func (c *cluster) awaitText(t *testing.T, line, text string) {
	t.Helper()
	harness.Within(t, 40*time.Second, fmt.Sprintf("%q from ecsctl %s", text, line), func() bool {
		out, _, _ := c.Ecsctl(strings.Fields(line)...)
		return strings.Contains(out, text)
	})
}

func awaitGone(t *testing.T, pattern string) {
	t.Helper()
	harness.Within(t, 30*time.Second, "the deletion of "+pattern, func() bool {
		left, _ := filepath.Glob(pattern)
		return len(left) == 0
	})
}

func TestStatementsAboutBackupsComeFromTheStore(t *testing.T) {
	t.Parallel()
	store, m := t.TempDir(), newMachine(t)
	c := ownCluster(t, "--controls", "1", "--agents", "1", "--object-store", "file://"+store)
	c.prints(t, "cluster", "set", "max_finished=10")
	c.prints(t, "run", images.Busybox, "seq", "10000")
	m.must("seq 12 >" + m.in("items"))
	batch := c.prints(t, "batch", "run", "--detach", "--input", m.in("items"), images.Busybox, "echo")
	harness.Within(t, time.Minute, "a bundle of records", func() bool {
		bundles, _ := filepath.Glob(store + "/*/*/results-*0")
		return len(bundles) > 0
	})
	c.prints(t, "batch", "results", batch)
	c.prints(t, "cluster", "backup", "enable", m.in("key"))
	newest := strings.Fields(c.prints(t, "cluster", "backup", "now"))[1]

	// after begins a line that tests a copy of the store, in which a command has changed the first matching file.
	after := func(pattern, command string) string {
		const line = "cd %s; rm -rf store; cp -a %s store; f=$(ls store/*/%s | head -1); %s; " +
			"ecsctl cluster backup test file://%[1]s/store --key key"
		return fmt.Sprintf(line, m.dir, store, pattern, command)
	}
	const overwrite = "printf damage | dd of=$f bs=1 seek=20 conv=notrunc"
	m.refused(after("*/results-*", overwrite), "are damaged", batch)
	m.refused(after("*/stdout-*", overwrite), "are damaged")
	m.must(after("*/stdout-*", overwrite) + " --read-results 1KiB | grep 'is good.*1 results.* were not read'")
	m.refused(after("backups/"+newest+".json", overwrite), newest, "--backup")
	m.refused(after("backups/"+newest+".json", `sed -i 's/"index":[0-9]*/"index":1/' $f`), newest, "--backup")

	const doctor = "doctor --cluster"
	c.answers(t, 0, doctor, "ok       backups")
	m.must("truncate -s 1000 " + store + "/*/" + newest + "/backup.*")
	if said, _, _ := c.Ecsctl("doctor", "--cluster"); !strings.Contains(said, "missing or damaged: 1") {
		t.Errorf("doctor overlooks a backup that was cut: %s", said)
	}
	c.awaitText(t, "cluster status", "the object store has 2; missing or damaged: 1")
	if _, _, metrics := c.Get(0, "/metrics"); !strings.Contains(string(metrics), "\necs_backups_missing 1\n") {
		t.Error("the alert has ended with the replacement of the backup")
	}
	c.answers(t, 0, "cluster backup rm --missing --yes", "removed 1 backup")
	c.answers(t, 0, doctor, "ok       backups")

	last := strings.Fields(c.prints(t, "cluster", "backup", "now"))[1]
	m.must("rm -r " + store + "/*/backup-*")
	for _, line := range []string{"cluster backup ls", "cluster backup ls file://" + store} {
		if listed := c.prints(t, strings.Fields(line)...); strings.Contains(listed, last) {
			t.Errorf("%s lists a deleted backup: %s", line, listed)
		}
	}
	c.prints(t, "cluster", "backup", "now")
	m.must("rm " + store + "/*/*/results-*")
	c.answers(t, 1, doctor, "lacks records of batch "+batch)
}

func TestDeletionsFreeAFullFileSystem(t *testing.T) {
	t.Parallel()
	store, m := t.TempDir(), newMachine(t)
	if err := syscall.Mount("tmpfs", store, "tmpfs", 0, "size=16m,nr_inodes=200"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(store, syscall.MNT_DETACH) }) // TempDir reports a mount that is left
	c := ownCluster(t, "--controls", "1", "--agents", "1", "--object-store", "file://"+store)
	sandbox := c.prints(t, "run", "-d", "--idle", images.Busybox)
	c.prints(t, "exec", sandbox, "sh", "-c", "head -c 1000000 /dev/urandom >/data")
	c.prints(t, "commit", sandbox, "app")
	c.prints(t, "commit", sandbox, "same")
	c.answers(t, 0, "images rm same", "while other images")
	paused := c.prints(t, "run", "-d", "--idle", images.Busybox)
	c.prints(t, "exec", paused, "touch", "/data")
	c.prints(t, "pause", paused)
	c.prints(t, "kill", sandbox)
	task := c.prints(t, "run", "-d", images.Busybox, "seq", "10000")
	c.prints(t, "wait", task)
	m.must("seq 4 >" + m.in("items"))
	newBatch := func() string {
		id := c.prints(t, "batch", "run", "--detach", "--input", m.in("items"),
			images.Busybox, "sh", "-c", "seq 100000")
		c.prints(t, "batch", "results", id)
		return id
	}
	forBytes, forInodes := newBatch(), newBatch()
	c.prints(t, "cluster", "backup", "enable", m.in("key"))
	c.answers(t, 0, "tasks rm "+task, "freed with the next backup")
	c.answers(t, 0, "images rm app", "deleted layers stay", "backup rm")
	c.answers(t, 0, "kill "+paused, "deleted layers stay", "backup rm")
	sandbox = c.prints(t, "run", "-d", "--idle", images.Busybox)

	const doctor = "doctor --cluster"
	test := "ecsctl cluster backup test file://" + store + " --key " + m.in("key")
	fill := func(script string) { m.must("cd " + store + "; " + script + "; true") }
	fill("cat /dev/zero >ballast; truncate -s -1M ballast")
	c.answers(t, 0, doctor, "is nearly full: only")
	awaitGone(t, store+"/*/"+task)
	fill("cat /dev/zero >>ballast")
	c.answers(t, 1, doctor, "is full or refuses writes", "The object store is full")
	c.prints(t, "batch", "rm", forBytes)
	awaitGone(t, store+"/*/"+forBytes+"*")
	c.answers(t, 0, doctor) // the control node measures the store, which it would otherwise do up to 15 s later
	harness.Within(t, time.Minute, "a backup with all its results", func() bool {
		_, err := m.sh(test)
		return err == nil
	})

	fill("rm ballast; for i in $(seq 200); do touch ballast$i; done")
	c.answers(t, 1, doctor, "is full or refuses writes")
	c.prints(t, "batch", "rm", forInodes)
	awaitGone(t, store+"/*/"+forInodes+"*")

	fill("rm ballast*; cat /dev/zero >ballast")
	const removeAll = "cluster backup rm --older-than 0s"
	c.answers(t, 2, removeAll, "deleted for good", "NO BACKUP WILL BE LEFT", "nothing was changed")
	c.answers(t, 0, removeAll+" --yes", "which frees")
	awaitGone(t, store+"/*/image-*")
	c.awaitText(t, "cluster backup ls", "backup-")
	fill("truncate -s -3M ballast") // for the image of the sandbox, which was deleted too
	c.prints(t, "pause", sandbox)
}
