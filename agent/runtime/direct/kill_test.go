//go:build engine || full

package direct_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/docker/docker/api/types/events"

	"ecs/agent/runtime/fence"
	"ecs/internal/cgroup"
	"ecs/internal/task"
	"ecs/test/images"
)

func TestKillDoesNotNeedTheEngine(t *testing.T) {
	t.Parallel()
	c := engine(t)
	g := newGate(t, c)
	o := sleeper(t, c)
	r := g.runtime(t, newCluster(t, c))
	made := started(t, r, o)
	programs := programsOf(t, inspect(t, c, o.AttemptID).State.Pid)
	g.spoil(func(_ http.Handler, w http.ResponseWriter, r *http.Request) bool {
		<-r.Context().Done() // The engine hangs: it never responds to a request.
		return true
	})
	began := time.Now()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	if err := made.Kill(ctx); err != nil {
		t.Errorf("kill: %v", err)
	}
	if took := time.Since(began); took > 4*time.Second {
		t.Errorf("kill took %s", took)
	}
	for _, pid := range programs {
		gone(t, pid)
	}
	g.fault.Store(nil)
	if err := made.Remove(t.Context()); err != nil {
		t.Error(err)
	}
}

// programsOf returns the processes of a container except its init.
func programsOf(t *testing.T, initPID int) []int {
	t.Helper()
	dir, err := cgroup.Of(initPID)
	if err != nil {
		t.Fatal(err)
	}
	pids, err := cgroup.Pids(dir)
	if err != nil || len(pids) < 2 {
		t.Fatalf("processes of the container: got %v, %v; want init and its program", pids, err)
	}
	return slices.DeleteFunc(pids, func(pid int) bool { return pid == initPID })
}

// stop sends SIGSTOP to a process, and waits until all its threads have stopped. The wait matters on a busy machine:
// until the thread that got the signal is scheduled, the other threads keep running and may still respond.
func stop(t *testing.T, pid int) {
	t.Helper()
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	runs := func(file string) bool {
		status, err := os.ReadFile(file)
		return err == nil && !strings.Contains(string(status), "State:\tT")
	}
	for deadline := time.Now().Add(30 * time.Second); ; time.Sleep(time.Millisecond) {
		threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", pid))
		if err == nil && !slices.ContainsFunc(threads, runs) {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("process %d does not stop: %v", pid, err)
		}
	}
}

// An init that has received SIGSTOP does not respond, so the runtime has to kill the container without init's help.
func TestKillDoesNotNeedInit(t *testing.T) {
	t.Parallel()
	skipUnlessRoot(t)
	c := engine(t)
	r := newRuntime(t, c, newCluster(t, c), "n1", false)
	o := sleeper(t, c)
	made := started(t, r, o)
	pid := inspect(t, c, o.AttemptID).State.Pid
	programs := programsOf(t, pid)
	stop(t, pid)
	if err := made.Kill(t.Context()); err != nil {
		t.Errorf("kill: %v", err)
	}
	for _, pid := range append(programs, pid) {
		gone(t, pid)
	}
	if exit, err := made.Wait(t.Context()); err != nil || exit.Code != 137 || exit.Interrupted != "" {
		t.Errorf("got %+v, %v; want code 137: we killed it", exit, err)
	}
	if err := made.Remove(t.Context()); err != nil {
		t.Error(err)
	}
}

// A container must end when its lease expires, even if its init process is suspended by SIGSTOP and can't end it. The
// fence then kills the container from outside.
func TestStoppedInitDoesNotOutliveItsLease(t *testing.T) {
	t.Parallel()
	skipUnlessRoot(t)
	c := engine(t)
	r := newRuntime(t, c, newCluster(t, c), "n1", false)
	o := sleeper(t, c)
	// The lease begins when the runtime first reads the deadline, so that a slow start does not use up the lease.
	o.Deadline = sync.OnceValue(func() time.Duration { return fence.Boottime() + 5*time.Second })
	made := started(t, r, o)
	pid := inspect(t, c, o.AttemptID).State.Pid
	programs := programsOf(t, pid)
	stop(t, pid)
	exit, err := made.Wait(t.Context())
	if err != nil || !exit.LeaseExpired || exit.Interrupted != "" {
		t.Errorf("got %+v, %v; want lapsed", exit, err)
	}
	if early := o.Deadline() - fence.Boottime(); early < 0 {
		t.Errorf("known %s after the lease's end", -early)
	}
	for _, pid := range append(programs, pid) {
		gone(t, pid)
	}
	if err := made.Remove(t.Context()); err != nil {
		t.Error(err)
	}
}

// The agent must wait until a container has exited before it asks Docker to remove the container. Otherwise Docker
// kills the container first, which would cost an extra run of runc for every task.
func TestEndedContainerIsRemovedWithoutAKill(t *testing.T) {
	t.Parallel()
	c := engine(t)
	cluster := newCluster(t, c)
	r := newRuntime(t, c, cluster, "n1", false)
	if res := runRequest(t, r, requestOf(imageOf(t, c, images.Prog), task.Spec{Command: []string{"prog", "print", "up"}})); res.err != nil {
		t.Fatal(res.err)
	}
	now := time.Now()
	heard, over := c.Events(t.Context(), events.ListOptions{
		Since: "1", Until: fmt.Sprintf("%d.%09d", now.Unix(), now.Nanosecond()), Filters: clusterLabel(cluster),
	})
	var did []events.Action
	for open := true; open; {
		select {
		case m := <-heard:
			did = append(did, m.Action)
		case err := <-over:
			if !errors.Is(err, io.EOF) {
				t.Fatal(err)
			}
			open = false
		}
	}
	if !slices.Contains(did, events.ActionDestroy) || slices.Contains(did, events.ActionKill) {
		t.Errorf("the engine did %v; want a destroy and no kill", did)
	}
}
