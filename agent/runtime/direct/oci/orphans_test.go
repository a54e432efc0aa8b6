package oci

import (
	"errors"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestOnlyOrphansAreCollected(t *testing.T) {
	daemon, other := exec.Command("sh", "-c", "sleep 0.1 &"), exec.Command("true")
	daemon.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	ended := func() error { return unix.Waitid(unix.P_ALL, 0, new(unix.Siginfo), unix.WEXITED|unix.WNOWAIT, nil) }
	if err := errors.Join(unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0), daemon.Run()); err != nil {
		t.Fatal(err)
	}
	_ = ended() // on a very slow machine the shell has collected it
	now := time.Now()
	if collectOrphans(now); ended() != unix.ECHILD {
		t.Fatal("the orphan is left")
	}
	if err := errors.Join(other.Start(), ended()); err != nil {
		t.Fatal(err)
	}
	if collectOrphans(now); firstZombie() != other.Process.Pid {
		t.Error("a child was taken from its owner")
	}
	if collectOrphans(now.Add(unclaimedAfter)); ended() != unix.ECHILD {
		t.Error("a child that nobody waits for is left")
	}
}
