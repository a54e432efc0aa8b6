//go:build full

package system

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

// replace deletes the data set live, and renames a new directory into its place.
func (s dataStage) replace(t *testing.T, version string) {
	t.Helper()
	s.write(t, "new/version", version)
	must(t, errors.Join(os.RemoveAll(s.path("live")), os.Rename(s.path("new"), s.path("live"))))
}

// swaps replaces a data set in several ways. Each time, a task starts at once, while a warm container has the old one.
func (s dataStage) swaps(t *testing.T, agent string) {
	read := withData("live:/live", agent, "cat /live/*")
	unmount := func() {}
	for _, swap := range []struct {
		version string
		do      func(version string)
	}{
		{"deleted and renamed", func(version string) { s.replace(t, version) }},
		{"moved aside, and now a link", func(version string) {
			s.write(t, agent+"/1/version", version)
			must(t, os.Rename(s.path("live"), s.path(agent+"/aside")))
			must(t, os.Symlink(agent+"/1", s.path("live")))
		}},
		{"a switched link", func(version string) {
			s.write(t, agent+"/2/version", version)
			must(t, errors.Join(os.Symlink(agent+"/2", s.path("link")), os.Rename(s.path("link"), s.path("live"))))
		}},
		{"a new mount", func(version string) {
			unmount = s.mount(t, agent+"/2", "tmpfs", "")
			s.write(t, "live/version", version)
		}},
	} {
		harness.Within(t, time.Minute, "a task gets a warm container", func() bool { return s.Run(t, 0, read).Warm == "hit" })
		swap.do(swap.version)
		if got := s.printsExactly(t, read, swap.version); len(got.Attempts) > 2 {
			t.Errorf("%s: the task has needed the attempts %+v", swap.version, got.Attempts)
		}
	}
	unmount()

	must(t, os.Remove(s.path("live")))
	waiting := s.Start(t, 0, read)
	harness.Within(t, time.Minute, "the task waits for its data set", func() bool {
		return strings.Contains(s.Task(0, waiting.ID).WaitingBecause, "live")
	})
	s.replace(t, "late")
	if got := s.Await(t, waiting.ID, time.Minute); harness.CodeOf(got) != "0" || got.Stdout.Data != "late" {
		t.Errorf("got %s %s and %+v, want that the task has waited", got.Outcome, got.Reason, got.Stdout)
	}
}

// The program succeeds with any number of files, so only the agent can notice that its first result is wrong.
func (s dataStage) deletionUnderTask(t *testing.T, agent string) {
	s.replace(t, "old")
	script := `while [ "$(cat /live/version)" = old ]; do usleep 20000; done; ls /live`
	started := s.Start(t, 0, withData("live:/live", agent, script))
	harness.Within(t, time.Minute, "the task runs", func() bool { return s.Task(0, started.ID).State == api.StateRunning })
	s.replace(t, "new")
	got := s.Await(t, started.ID, time.Minute)
	if harness.CodeOf(got) != "0" || got.Stdout.Data != "version\n" {
		t.Fatalf("got %s %s and %+v, want the result with the new data set", got.Outcome, got.Reason, got.Stdout)
	}
	if reason := got.Attempts[0].Reason; !strings.Contains(reason, "the data set live was deleted") {
		t.Errorf("the first attempt has the reason %q", reason)
	}
}

// A large data set takes seconds to delete. One task ends in that time, and another one begins in it.
func (s dataStage) slowDeletion(t *testing.T, agent string) {
	const parts = 40
	part := func(i int) string { return fmt.Sprint("live/part", i) }
	s.replace(t, "old")
	for i := range parts {
		s.write(t, part(i)+"/file", "")
	}
	script := `while [ -e /live/part0 ]; do usleep 20000; done; ls /live`
	earlier := s.Start(t, 0, withData("live:/live", agent, script))
	harness.Within(t, time.Minute, "the task runs", func() bool { return s.Task(0, earlier.ID).State == api.StateRunning })
	must(t, os.RemoveAll(s.path(part(0))))
	later := s.Start(t, 0, withData("live:/live", agent, script))
	for i := 1; i < parts; i++ {
		time.Sleep(100 * time.Millisecond) // This stands for the deletion of many files.
		must(t, os.RemoveAll(s.path(part(i))))
	}
	s.replace(t, "new")
	for _, id := range []string{earlier.ID, later.ID} {
		if got := s.Await(t, id, time.Minute); harness.CodeOf(got) != "0" || got.Stdout.Data != "version\n" {
			t.Errorf("got %s %s and %+v, want the result with the new data set", got.Outcome, got.Reason, got.Stdout)
		}
	}
}

func (s dataStage) deletionUnderSandbox(t *testing.T, agent string) {
	s.replace(t, "old")
	req := withData("live:/live", agent, "")
	req.Command = nil
	b := s.openBox(t, req)
	b.sh(t, "echo own >/own")
	s.replace(t, "new")
	for _, args := range [][]string{{"exec", b.ID(), "ls", "/live"}, {"cp", b.ID() + ":/live", t.TempDir()}} {
		if _, said, code := s.Ecsctl(args...); code == 0 || !strings.Contains(said, "pause and resume") {
			t.Errorf("%s: got the status %d and %q, want a refusal with the remedy", args[0], code, said)
		}
	}
	b.pause(t)
	b.resume(t)
	if got := b.sh(t, "cat /own /live/version"); got != "own\nnew" {
		t.Errorf("got %q after a pause and a resume", got)
	}
}
