//go:build full

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"ecs/test/harness/disk"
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

// mounted returns a disk with a tag that no real run has.
func mounted(t *testing.T) (d disk.Disk, tag string) {
	if os.Geteuid() != 0 {
		t.Skip("loop devices need root")
	}
	tag = fmt.Sprintf("ecjt%d", os.Getpid()%10000)
	d = disk.Disk(filepath.Join(runsDir, tag, "data"))
	t.Cleanup(func() {
		if err := errors.Join(sweep(context.Background(), tag, false), os.RemoveAll(filepath.Dir(string(d)))); err != nil {
			t.Error(err)
		}
	})
	if err := d.Mount(diskSize); err != nil {
		t.Fatal(err)
	}
	return d, tag
}

func TestAnOpenFileFeelsTheFaultsOfItsDisk(t *testing.T) {
	d, _ := mounted(t)
	f, err := os.Create(filepath.Join(string(d), "open"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for _, step := range []struct {
		name string
		do   func() error
		want error
	}{{"Fill", d.Fill, syscall.ENOSPC}, {"Free", d.Free, nil}, {"Refuse", d.Refuse, syscall.EPERM}, {"Accept", d.Accept, nil}} {
		if err := step.do(); err != nil {
			t.Fatal(err)
		}
		if _, err := f.Write(make([]byte, 8<<10)); !errors.Is(err, step.want) {
			t.Errorf("a write after %s: got %v, want %v", step.name, err, step.want)
		}
	}
}

// A process that waits for a frozen disk can't even be killed.
func TestAFrozenDiskIsThawedAndRemoved(t *testing.T) {
	d, tag := mounted(t)
	if err := d.Freeze(); err != nil {
		t.Fatal(err)
	}
	writer := exec.Command("touch", filepath.Join(string(d), "file"))
	if err := writer.Start(); err != nil {
		t.Fatal(err)
	}
	within, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if err := until(within, "the write hangs", func() bool { return waitsForDisk(writer.Process.Pid) }); err != nil {
		t.Error(err)
	}
	if err := errors.Join(sweep(t.Context(), tag, false), writer.Wait()); err != nil {
		t.Error(err)
	}
	if left, err := (remains{prefix: tag}).mountPoints(); err != nil || len(left) > 0 {
		t.Errorf("got the mounts %v (%v), want none", left, err)
	}
}
