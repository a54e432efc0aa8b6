//go:build engine || full

package direct_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/client"

	"ecs/agent/runtime"
	"ecs/agent/runtime/container/initwire"
	"ecs/agent/runtime/direct"
	"ecs/internal/task"
	"ecs/internal/telemetry/measure"
	"ecs/test/images"
)

// started starts a program that runs until something ends it, and waits for its first
// output.
func started(t *testing.T, r *direct.Runtime, o runtime.StartRequest) runtime.Container {
	t.Helper()
	up := make(chan struct{}, 1)
	o.Output = runtime.Sink{Stdout: writerFunc(func(b []byte) {
		select {
		case up <- struct{}{}:
		default:
		}
	}), Stderr: io.Discard}
	made, err := r.Create(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	if err := made.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	<-up
	return made
}

type writerFunc func([]byte)

func (f writerFunc) Write(b []byte) (int, error) { f(b); return len(b), nil }

func sleeper(t *testing.T, c *client.Client) runtime.StartRequest {
	return requestOf(imageOf(t, c, images.Prog), task.Spec{Command: []string{"prog", "print", "up", ";", "sleep", "2m"}})
}

// gone fails the test unless the process with the given pid ends within 10 seconds.
func gone(t *testing.T, pid int) {
	t.Helper()
	for deadline := time.Now().Add(10 * time.Second); ; {
		if err := syscall.Kill(pid, 0); errors.Is(err, syscall.ESRCH) {
			return
		}
		if time.Now().After(deadline) {
			t.Errorf("process %d still runs", pid)
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// A program must keep running while Docker is down, because the agent gets its output and exit status without Docker.
// But if the program fails or is ended by a signal during that time, the attempt counts as interrupted, because Docker
// may have caused the exit.
func TestLostEngineEndsNothing(t *testing.T) {
	t.Parallel()
	c := engine(t)
	g := newGate(t, c)
	o := sleeper(t, c)
	cluster := newCluster(t, c)
	made := started(t, g.runtime(t, cluster), o)
	pid := inspect(t, c, o.AttemptID).State.Pid
	g.stop()
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if exit, err := made.Wait(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("got %+v, %v; want it to run on", exit, err)
	}
	if err := made.Signal(t.Context(), syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if exit, err := made.Wait(t.Context()); err != nil || exit.Interrupted == "" {
		t.Errorf("got %+v, %v; want interrupted", exit, err)
	}
	if err := made.Kill(t.Context()); err != nil {
		t.Error(err)
	}
	if n, err := direct.Cleanup(t.Context(), c, cluster); err != nil || n != 1 {
		t.Errorf("clean up: got %d, %v; want 1", n, err)
	}
	gone(t, pid)
}

// The test kills ecs-init, which then can't report the program's exit. The agent gets the exit code (137) from Docker
// instead, and must report an ordinary exit with that code. But if Docker has restarted in the meantime, the agent must
// report the attempt as interrupted.
func TestContainerThatEndsWithoutAWord(t *testing.T) {
	t.Parallel()
	skipUnlessRoot(t)
	c := engine(t)
	for _, cut := range []bool{false, true} {
		g := newGate(t, c)
		o := sleeper(t, c)
		made := started(t, g.runtime(t, newCluster(t, c)), o)
		if cut {
			g.cut()
		}
		if err := syscall.Kill(inspect(t, c, o.AttemptID).State.Pid, syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
		exit, err := made.Wait(t.Context())
		if err != nil || exit.Code != 137 || exit.OOMKilled || (exit.Interrupted != "") != cut {
			t.Errorf("engine restarted: %v: got %+v, %v; want code 137", cut, exit, err)
		}
		if err := made.Remove(t.Context()); err != nil {
			t.Error(err)
		}
	}
}

// ecs-init reports the program's exit directly to the agent, so Wait must return promptly even if Docker hangs.
func TestExitDoesNotWaitForTheEngine(t *testing.T) {
	t.Parallel()
	c := engine(t)
	g := newGate(t, c)
	o := requestOf(imageOf(t, c, images.Prog), task.Spec{Command: []string{"prog", "print", "up", ";", "sleep", "300ms", ";", "exit", "9"}})
	made := started(t, g.runtime(t, newCluster(t, c)), o)
	g.spoil(func(_ http.Handler, w http.ResponseWriter, r *http.Request) bool {
		<-r.Context().Done()
		return true
	})
	began := time.Now()
	exit, err := made.Wait(t.Context())
	if took := time.Since(began); err != nil || exit.Code != 9 || took > 2*time.Second {
		t.Errorf("got %+v, %v after %s; want code 9 in less than an engine's call may take", exit, err, took)
	}
	g.fault.Store(nil)
	if err := made.Remove(t.Context()); err != nil {
		t.Error(err)
	}
}

// The agent listens on a socket for each container's ecs-init. It must reject any other process that connects to the
// socket, whatever that process sends.
func TestOthersAreTurnedAway(t *testing.T) {
	t.Parallel()
	c := engine(t)
	dir := stateDir(t)
	r := runtimeWith(t, direct.Config{Client: c, Cluster: newCluster(t, c), Node: "n1", StateDir: dir})
	stop, stopped := make(chan struct{}), make(chan struct{})
	var knocks atomic.Int64
	go func() {
		defer close(stopped)
		for {
			select {
			case <-stop:
				return
			default:
			}
			sockets, _ := filepath.Glob(filepath.Join(dir, "*", "s"))
			for _, socket := range sockets {
				if conn, err := net.Dial("unix", socket); err == nil {
					knocks.Add(1)
					_ = initwire.NewWriter(conn).Send(initwire.Hello{Version: initwire.Version})
					_, _ = conn.Read(make([]byte, 1))
					conn.Close()
				}
			}
		}
	}()
	const tries = 20
	for n := 0; n < tries && knocks.Load() == 0; n++ {
		res := runRequest(t, r, requestOf(imageOf(t, c, images.Prog), task.Spec{Command: []string{"prog", "print", "x"}}))
		if res.err != nil || res.stdout != "x" {
			t.Errorf("got %+v, want output x", res)
		}
	}
	close(stop)
	<-stopped
	if knocks.Load() == 0 {
		t.Errorf("no other process connected in %d starts, so nothing was tested", tries)
	}
}

func TestCreateWhoseAnswerIsLostLeavesNothing(t *testing.T) {
	t.Parallel()
	c := engine(t)
	g := newGate(t, c)
	cluster := newCluster(t, c)
	r := g.runtime(t, cluster)
	g.spoil(func(pass http.Handler, w http.ResponseWriter, r *http.Request) bool {
		if !strings.HasSuffix(r.URL.Path, "/containers/create") {
			return false
		}
		pass.ServeHTTP(discarding{http.Header{}}, r)
		panic(http.ErrAbortHandler)
	})
	o := sleeper(t, c)
	var f *runtime.Failure
	if _, err := r.Create(t.Context(), o); err == nil || errors.As(err, &f) {
		t.Errorf("got %v, want an error of the engine's", err)
	}
	left, err := c.ContainerList(t.Context(), container.ListOptions{All: true, Filters: of(cluster, "n1")})
	if err != nil || len(left) != 0 {
		t.Errorf("left: got %d, %v; want none", len(left), err)
	}
}

// discarding is an http.ResponseWriter that throws the response away.
type discarding struct{ h http.Header }

func (d discarding) Header() http.Header         { return d.h }
func (d discarding) Write(b []byte) (int, error) { return len(b), nil }
func (d discarding) WriteHeader(int)             {}

func TestRemovalIsTriedAgain(t *testing.T) {
	t.Parallel()
	c := engine(t)
	g := newGate(t, c)
	cluster := newCluster(t, c)
	var refusals atomic.Int32
	g.spoil(func(_ http.Handler, w http.ResponseWriter, r *http.Request) bool {
		if r.Method != http.MethodDelete || refusals.Add(1) > 3 {
			return false
		}
		http.Error(w, `{"message":"device or resource busy"}`, http.StatusInternalServerError)
		return true
	})
	if res := runRequest(t, g.runtime(t, cluster), requestOf(imageOf(t, c, images.Prog), task.Spec{Command: []string{"prog", "exit", "0"}})); res.err != nil {
		t.Error(res.err)
	}
	if n := refusals.Load(); n != 4 {
		t.Errorf("removals: got %d, want 4", n)
	}
}

func TestEngineThatIsNotThere(t *testing.T) {
	t.Parallel()
	for _, host := range []string{"unix:///nonexistent/engine.sock", "no such address"} {
		r := direct.New(direct.Config{Host: host, Cluster: "c", Node: "n", Log: slog.New(slog.DiscardHandler), Metrics: measure.Discard()})
		t.Cleanup(func() { r.Close(context.Background()) })
		if _, err := r.Probe(t.Context()); err == nil {
			t.Errorf("%s: probe: got none, want an error", host)
		}
		var f *runtime.Failure
		_, err := r.Create(t.Context(), requestOf(runtime.Image{ID: "sha256:" + strings.Repeat("0", 64)}, task.Spec{Command: []string{"x"}}))
		if err == nil || errors.As(err, &f) {
			t.Errorf("%s: create: got %v, want an error of the engine's", host, err)
		}
		if _, err := r.Inspect(t.Context(), "busybox"); err == nil || errors.Is(err, runtime.ErrNoImage) {
			t.Errorf("%s: inspect: got %v, want an error of the engine's", host, err)
		}
		if err := r.Pull(t.Context(), "busybox@sha256:"+strings.Repeat("0", 64), nil, func(_, _ int64) {}); err == nil || errors.As(err, &f) {
			t.Errorf("%s: pull: got %v, want an error of the engine's", host, err)
		}
		if _, err := r.Reap(t.Context(), func(task.AttemptID) bool { return false }); err == nil {
			t.Errorf("%s: reap: got none, want an error", host)
		}
	}
}

func TestSignalFromOutsideInterrupts(t *testing.T) {
	t.Parallel()
	c := engine(t)
	r := newRuntime(t, c, newCluster(t, c), "n1", false)
	for signal, code := range map[string]int{"TERM": 143, "KILL": 137} {
		o := sleeper(t, c)
		made := started(t, r, o)
		if err := c.ContainerKill(t.Context(), nameOf(o.AttemptID), signal); err != nil {
			t.Fatal(err)
		}
		exit, err := made.Wait(t.Context())
		if err != nil || exit.Code != code || !strings.Contains(exit.Interrupted, "SIG"+signal) {
			t.Errorf("%s: got %+v, %v; want code %s and interrupted by it", signal, exit, err, strconv.Itoa(code))
		}
		if err := made.Remove(t.Context()); err != nil {
			t.Error(err)
		}
	}
	// If the program handles the signal and then exits, its own exit code counts, and the attempt is not interrupted.
	o := requestOf(imageOf(t, c, images.Prog), task.Spec{Command: []string{"prog", "trap", "1m", ";", "exit", "4"}})
	made := started(t, r, o)
	if err := c.ContainerKill(t.Context(), nameOf(o.AttemptID), "TERM"); err != nil {
		t.Fatal(err)
	}
	exit, err := made.Wait(t.Context())
	if err != nil || exit.Code != 4 || exit.Interrupted != "" {
		t.Errorf("a program that handles it: got %+v, %v; want code 4", exit, err)
	}
	if err := made.Remove(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestEveryCallEndsWithItsContext(t *testing.T) {
	t.Parallel()
	c := engine(t)
	cluster := newCluster(t, c)
	for _, hangs := range []string{"/create", "/start", "/wait", "/kill"} {
		g := newGate(t, c)
		g.spoil(func(_ http.Handler, w http.ResponseWriter, r *http.Request) bool {
			if !strings.HasSuffix(r.URL.Path, hangs) {
				return false
			}
			<-r.Context().Done()
			return true
		})
		r := g.runtime(t, cluster)
		o := sleeper(t, c)
		o.Output = runtime.Sink{Stdout: io.Discard, Stderr: io.Discard}
		// If Docker hangs in "/create" or "/start", Create or Start must fail when ctx expires, so a short timeout
		// keeps the test fast. If Docker hangs in "/wait" or "/kill", all calls below must still succeed. They then get
		// a long timeout, because the machine may be busy.
		needsEngine, limit := hangs == "/create" || hangs == "/start", time.Minute
		if needsEngine {
			limit = 2 * time.Second
		}
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		began := time.Now()
		made, err := r.Create(ctx, o)
		if err == nil {
			if err = made.Start(ctx); err == nil {
				err = made.Kill(ctx)
			}
		}
		cancel()
		if (err != nil) != needsEngine {
			t.Errorf("%s hangs: got %v, want an error only from calls that need the engine", hangs, err)
		}
		if took := time.Since(began); took > 15*time.Second {
			t.Errorf("%s hangs: took %s", hangs, took)
		}
		if made != nil {
			if err := made.Remove(t.Context()); err != nil {
				t.Errorf("%s hangs: remove: %v", hangs, err)
			}
		}
	}
	left, err := c.ContainerList(t.Context(), container.ListOptions{All: true, Filters: of(cluster, "n1")})
	if err != nil || len(left) != 0 {
		t.Errorf("left: got %d, %v; want none", len(left), err)
	}
}
