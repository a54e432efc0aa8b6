//go:build full

package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == janitorCommand {
		os.Exit(run(os.Args[1:]))
	}
	os.Exit(m.Run())
}

// If a run is killed, the janitor removes its processes, namespaces, bridges and rules.
func TestTheJanitorRemovesWhatARunLeft(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("network namespaces need root")
	}
	tag := fmt.Sprintf("ecjt%d", os.Getpid()%10000) // no real run has this tag
	j, err := startJanitor(t.TempDir(), tag, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range [][]string{
		{"ip", "netns", "add", tag + "p1"},
		{"ip", "link", "add", tag + "br", "type", "bridge"},
		{"iptables", "-w", "10", "-I", "FORWARD", "-i", tag + "br", "-o", tag + "br", "-j", "ACCEPT"},
	} {
		if err := command(step...); err != nil {
			t.Error(err)
		}
	}
	args := (&network{tag: tag}).inside("p1", "sleep", "1000")
	process := exec.Command(args[0], args[1:]...)
	if err := process.Start(); err != nil {
		t.Error(err)
	}
	within, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if err := until(within, "its process in the namespace", func() bool {
		out, err := outputOf("ip", "netns", "pids", tag+"p1")
		return err == nil && strings.TrimSpace(out) != ""
	}); err != nil {
		t.Error(err)
	}
	if err := j.close(t.Context()); err != nil {
		t.Error(err)
	}
	if process.Process != nil {
		_ = process.Wait() // it ends only if it is killed
		if s, ok := process.ProcessState.Sys().(syscall.WaitStatus); !ok || s.Signal() != syscall.SIGKILL {
			t.Errorf("the process that the run left behind ended with %v, want SIGKILL", process.ProcessState)
		}
	}
	for _, look := range [][]string{{"ip", "netns", "list"}, {"ip", "-o", "link"}, {"iptables", "-w", "10", "-S", "FORWARD"}} {
		if out, err := outputOf(look...); err != nil || strings.Contains(out, tag) {
			t.Errorf("%s: got %v and %s, want nothing with %s", look, err, out, tag)
		}
	}
	if err := sweep(t.Context(), tag, false); err != nil {
		t.Errorf("second time: %v, want no error", err)
	}
}

// The processes of a run's own engine are in no named namespace. They are found by their
// cgroup, and the mounts by their path.
func TestWhatAKilledEngineLeftIsRemoved(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("cgroups and mounts need root")
	}
	tag := fmt.Sprintf("ecjt%d", os.Getpid()%10000) // no real run has this tag
	root := "/sys/fs/cgroup"
	if _, err := os.Stat(filepath.Join(root, "pids")); err == nil {
		root = filepath.Join(root, "pids")
	}
	group, point := filepath.Join(root, tag, "inner"), filepath.Join(runsDir, tag, "merged")
	for _, dir := range []string{group, point} {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	defer os.RemoveAll(filepath.Dir(point))
	if err := syscall.Mount("none", point, "tmpfs", 0, ""); err != nil {
		t.Fatal(err)
	}
	process := exec.Command("sleep", "1000")
	if err := process.Start(); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(group, "cgroup.procs"), []byte(strconv.Itoa(process.Process.Pid)), 0o600); err != nil {
		t.Error(err)
	}
	if err := sweep(t.Context(), tag, false); err != nil {
		t.Error(err)
	}
	_ = process.Wait() // it ends only if it is killed
	if s, ok := process.ProcessState.Sys().(syscall.WaitStatus); !ok || s.Signal() != syscall.SIGKILL {
		t.Errorf("the process that the run left behind ended with %v, want SIGKILL", process.ProcessState)
	}
	if _, err := os.Stat(filepath.Dir(group)); !os.IsNotExist(err) {
		t.Errorf("the cgroup of the run was not removed: Stat returned %v", err)
	}
	if text, err := os.ReadFile("/proc/self/mountinfo"); err != nil || strings.Contains(string(text), point) {
		t.Errorf("%s is still mounted (%v)", point, err)
	}
}
