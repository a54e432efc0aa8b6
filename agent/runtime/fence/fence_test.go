package fence

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"ecs/internal/cgroup"
	"ecs/internal/cgroup/cgrouptest"
)

func TestCrashedFenceKeepsDeadlines(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	first := startSubprocess(t, dir)
	c, leave := connect(t, dir)
	passed, coming, renewed := cgrouptest.Make(t), cgrouptest.Make(t), cgrouptest.Make(t)
	for _, g := range []*cgrouptest.Group{passed, coming, renewed} {
		g.Run(t, "sleep 60 & wait")
		g.Await(t, 2)
	}
	p := mustAdd(t, c, "passed", passed, 300*time.Millisecond)
	f := mustAdd(t, c, "coming", coming, 3500*time.Millisecond)
	r := mustAdd(t, c, "renewed", renewed, 3*time.Second)
	r.Deadline = f.Deadline + 500*time.Millisecond
	c.Renew("renewed", r.Deadline)
	crash(first)
	first = startSubprocess(t, dir) // The client reconnects and sends its deadlines to the new fence process.
	awaitOnDisk(t, dir, r)
	// The third fence process starts after the client has stopped, so it knows the deadlines only from its files.
	leave()
	crash(first)
	startSubprocess(t, dir)
	wantKilled(t, passed, p)
	wantKilled(t, coming, f)
	wantKilled(t, renewed, r)
}

func TestRenewalIsOnDiskSoon(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	startInProcess(t, dir)
	c, _ := connect(t, dir)
	e := mustAdd(t, c, "x", cgrouptest.Make(t), time.Minute)
	for range 5 {
		e.Deadline += time.Second
		c.Renew(e.ID, e.Deadline)
	}
	awaitOnDisk(t, dir, e)
}

func TestTheClientKnowsWhichDeadlineTheFenceHasConfirmed(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	stop := startInProcess(t, dir)
	c, _ := connect(t, dir)
	// The test covers both ways in which a renewal is sent. With a distant deadline, the renewal waits for the client's
	// next periodic request. With a near deadline, the renewal is sent at once.
	for _, lasts := range []time.Duration{time.Minute, urgentWithin / 2} {
		e := mustAdd(t, c, lasts.String(), cgrouptest.Make(t), lasts)
		if got := c.ConfirmedDeadline(e.ID); got != e.Deadline {
			t.Errorf("added for %s: holds %s, want %s", lasts, got, e.Deadline)
		}
		c.Renew(e.ID, e.Deadline+time.Minute)
		await(t, "the renewal to be confirmed", func() bool {
			return c.ConfirmedDeadline(e.ID) == e.Deadline+time.Minute
		})
	}
	if got := c.ConfirmedDeadline("another"); got != 0 {
		t.Errorf("holds %s for an unknown entry", got)
	}
	stop()
	await(t, "trouble", func() bool { return c.Healthy() != nil })
	if got := c.ConfirmedDeadline(time.Minute.String()); got != 0 {
		t.Errorf("holds %s while no fence answers", got)
	}
}

func TestConnectionWithoutRequestsLasts(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	startInProcess(t, dir)
	c, _ := connect(t, dir)
	await(t, "the fence", func() bool { return c.Healthy() == nil })
	until := Boottime() + silenceTimeout + 2*pingEvery
	await(t, "the time to be over", func() bool {
		if err := c.Healthy(); err != nil {
			t.Fatal(err)
		}
		return Boottime() > until
	})
}

// awaitRequest waits for the client's next request, marks the request as sent, and returns its sequence number.
func awaitRequest(t *testing.T, c *Client) uint64 {
	t.Helper()
	var requests []request
	await(t, "a request", func() bool { requests = c.takeUnsent(); return len(requests) == 1 })
	select {
	case <-c.wake:
	default:
	}
	return requests[0].Seq
}

func TestRenewalDuringAnAddIsToldAtOnce(t *testing.T) {
	t.Parallel()
	c := New("none", slog.New(slog.DiscardHandler))
	added := make(chan error, 1)
	go func() { added <- c.Add(soon(t), Entry{ID: "x", Cgroup: "/sys/fs/cgroup/a/b", Deadline: time.Hour}) }()
	seq := awaitRequest(t, c)
	c.Renew("x", 2*time.Hour)
	select {
	case <-c.wake:
	default:
	}
	c.handleResponse(response{Seq: seq})
	if err := <-added; err != nil {
		t.Fatal(err)
	}
	if moved := c.takeUnsent(); len(c.wake) != 1 || len(moved) != 1 || moved[0].Renewals[0].Deadline != 2*time.Hour {
		t.Errorf("got %d signals to send %v", len(c.wake), moved)
	}
}

// ConfirmedDeadline returns the deadline that the fence has confirmed for a container. A fence that has restarted may
// have lost its deadlines. So after a reconnection, ConfirmedDeadline must return 0 until the fence confirms the
// deadline again.
func TestANewFenceHasToConfirmADeadlineAgain(t *testing.T) {
	t.Parallel()
	c := New("none", slog.New(slog.DiscardHandler))
	c.mu.entries["x"] = &clientEntry{Entry: Entry{ID: "x", Deadline: time.Hour}, accepted: true, confirmed: time.Hour}
	c.resume()
	seq := awaitRequest(t, c)
	c.handleResponse(response{}) // The fence responds to a ping, but has not confirmed the entry yet.
	if got := c.ConfirmedDeadline("x"); got != 0 {
		t.Errorf("holds %s before it was added again", got)
	}
	c.handleResponse(response{Seq: seq})
	if got := c.ConfirmedDeadline("x"); got != time.Hour {
		t.Errorf("holds %s after that", got)
	}
	c.Renew("x", time.Minute)
	if moved := c.takeUnsent(); len(moved) != 0 {
		t.Errorf("a lease was shortened: %v", moved)
	}
}

// The client must send a renewal at once if the deadline that the fence still enforces is less than urgentWithin away.
// Any other renewal waits for the client's next periodic request.
func TestNearDeadlineIsMovedAtOnce(t *testing.T) {
	t.Parallel()
	c := New("none", slog.New(slog.DiscardHandler))
	for id, near := range map[string]bool{"near": true, "far": false} {
		knows := Boottime() + urgentWithin + time.Minute
		if near {
			knows = Boottime() + urgentWithin
		}
		c.mu.entries[id] = &clientEntry{Entry: Entry{ID: id, Deadline: knows}, accepted: true, confirmed: knows}
		c.Renew(id, knows+time.Second)
		if got := len(c.wake) == 1; got != near {
			t.Errorf("%s: sent at once: %v", id, got)
		}
		if len(c.takeUnsent()) != 1 {
			t.Errorf("%s: the new deadline is not sent", id)
		}
		select {
		case <-c.wake:
		default:
		}
	}
}

func TestLivingAgentKeepsWhatAStartingFenceWouldEnd(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	first := startSubprocess(t, dir)
	c, _ := connect(t, dir)
	g := cgrouptest.Make(t)
	g.Run(t, "sleep 60")
	g.Await(t, 1)
	e := mustAdd(t, c, "x", g, 2*time.Second)
	crash(first)
	await(t, "the deadline", func() bool { return Boottime() > e.Deadline })
	e.Deadline = Boottime() + 4*time.Second
	c.Renew(e.ID, e.Deadline)
	startSubprocess(t, dir)
	wantAlive(t, g, e.Deadline-time.Second)
	wantKilled(t, g, e)
}

func TestClientTellsANewFenceEverything(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	first := startSubprocess(t, dir)
	c, _ := connect(t, dir)
	e := mustAdd(t, c, "x", cgrouptest.Make(t), time.Minute)
	crash(first)
	if err := os.RemoveAll(filepath.Join(dir, "state")); err != nil {
		t.Fatal(err)
	}
	await(t, "the fence to be missed", func() bool { return c.Healthy() != nil })
	startSubprocess(t, dir)
	await(t, "the entry to be there again", func() bool {
		held, err := c.List(soon(t))
		return err == nil && slices.Contains(held, e)
	})
	if err := c.Healthy(); err != nil {
		t.Errorf("got %v, want health", err)
	}
}

func TestRenewedEntryThatTheFenceLostIsAddedAgain(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	startInProcess(t, dir)
	c, _ := connect(t, dir)
	e := mustAdd(t, c, "x", cgrouptest.Make(t), time.Minute)
	other, _ := connect(t, dir)
	if err := other.Remove(soon(t), "x"); err != nil {
		t.Fatal(err)
	}
	e.Deadline += time.Second
	c.Renew("x", e.Deadline)
	await(t, "the entry to be there again", func() bool {
		held, err := other.List(soon(t))
		return err == nil && slices.Contains(held, e)
	})
}

func TestRenewMovesAndRemovePrevents(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	startInProcess(t, dir)
	c, _ := connect(t, dir)
	moved, removed := cgrouptest.Make(t), cgrouptest.Make(t)
	moved.Run(t, "sleep 60")
	removed.Run(t, "sleep 60")
	moved.Await(t, 1)
	removed.Await(t, 1)
	e, gone := mustAdd(t, c, "moved", moved, 3*time.Second), mustAdd(t, c, "removed", removed, 3*time.Second)
	for range 2 {
		if err := c.Remove(soon(t), gone.ID); err != nil {
			t.Fatal(err)
		}
	}
	first := e.Deadline
	e.Deadline += 1500 * time.Millisecond
	c.Renew(e.ID, e.Deadline)
	wantAlive(t, moved, first+time.Second)
	wantKilled(t, moved, e)
	wantAlive(t, removed, 0)
	if err := c.Add(soon(t), Entry{ID: e.ID, Cgroup: e.Cgroup, Deadline: Boottime() + time.Minute}); !errors.Is(err, ErrEnded) {
		t.Errorf("add what has ended: got %v, want %v", err, ErrEnded)
	}
}

func TestKillIsNowAndForGood(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	stop := startInProcess(t, dir)
	c, _ := connect(t, dir)
	g := cgrouptest.Make(t)
	g.Run(t, "sleep 60")
	g.Await(t, 1)
	mustAdd(t, c, "x", g, time.Minute)
	if err := c.Kill(soon(t), "x"); err != nil || !cgroup.Empty(g.Dir) {
		t.Errorf("got %v, want all processes ended", err)
	}
	// Processes that are added to the cgroup later are killed too, even after the fence has restarted.
	for range 2 {
		g.Run(t, "sleep 60")
		g.Until(t, 5*time.Second, "none", func(pids []int) bool { return len(pids) == 0 })
		stop()
		stop = startInProcess(t, dir)
	}
	g.Gone(t)
	await(t, "the entry to be dropped", func() bool {
		held, err := c.List(soon(t))
		return err == nil && len(held) == 0
	})
	if err := c.Kill(soon(t), "y"); err == nil || !strings.Contains(err.Error(), "has no entry y") {
		t.Errorf("got %v, want it to be unknown", err)
	}
}

func TestOnlyAMissedDeadlineIsWorthAWarning(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	dir := t.TempDir()
	cfg := config(dir)
	cfg.Log = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	stop := startInProcessWith(t, cfg)
	c, _ := connect(t, dir)
	mustAdd(t, c, "killed", cgrouptest.Make(t), time.Minute)
	if err := c.Kill(soon(t), "killed"); err != nil {
		t.Fatal(err)
	}
	g := cgrouptest.Make(t)
	g.Run(t, "sleep 600")
	g.Await(t, 1)
	mustAdd(t, c, "missed", g, 3*time.Second)
	g.Until(t, time.Minute, "none", func(pids []int) bool { return len(pids) == 0 })
	stop()
	if got := log.String(); strings.Contains(got, "id=killed") || !strings.Contains(got, "id=missed") {
		t.Errorf("the warnings are %q", got)
	}
}

func TestDangerousCgroupsAreRefused(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	startInProcess(t, dir)
	c, _ := connect(t, dir)
	own := cgrouptest.Make(t)
	for _, path := range []string{"", "/", "/tmp/x", cgroup.Root, cgroup.Root + "/pids", cgroup.Root + "/pids/", cgroup.Root + "/pids/..", cgroup.Root + "/pids/x/../..", "pids/x"} {
		if err := c.Add(soon(t), Entry{ID: "x", Cgroup: path, Deadline: Boottime() + time.Minute}); err == nil {
			t.Errorf("%q: got no error, want a refusal", path)
		}
	}
	for name, bad := range map[string]Entry{
		"does not exist": {ID: "x", Cgroup: own.Dir + "-gone", Deadline: Boottime() + time.Minute},
		"the id has":     {ID: "", Cgroup: own.Dir, Deadline: Boottime() + time.Minute},
		"deadline":       {ID: "x", Cgroup: own.Dir},
	} {
		if err := c.Add(soon(t), bad); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("got %v, want %q", err, name)
		}
	}
	s := NewServer(config(dir))
	s.pid = own.Run(t, "sleep 60").Process.Pid
	own.Await(t, 1)
	if err := s.checkSafeToKill(own.Dir, 0); err == nil ||
		!strings.Contains(err.Error(), "contains the machine's first process, the fence or its client") {
		t.Errorf("got %v, want the fence's own cgroup refused", err)
	}
}

func TestGarbageOnTheSocketHarmsNobody(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	startInProcess(t, dir)
	c, _ := connect(t, dir)
	g := cgrouptest.Make(t)
	g.Run(t, "sleep 60")
	g.Await(t, 1)
	e := mustAdd(t, c, "x", g, 1500*time.Millisecond)
	for _, garbage := range []string{"\n", "{", "\x00\xff\xfe\n", `{"op":"format"}` + "\n", `{"op":"add","id":7}` + "\n", strings.Repeat("a", 2*maxLine),
		`{"op":"renew","renewals":[{"id":"x","deadline":-1}]}` + "\n"} {
		conn, err := net.Dial("unix", filepath.Join(dir, "s"))
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.WriteString(conn, garbage) // The fence may close the connection before it has read everything.
		_ = conn.(*net.UnixConn).CloseWrite()
		_, _ = io.Copy(io.Discard, conn)
		conn.Close()
	}
	wantKilled(t, g, e)
	if err := c.Healthy(); err != nil {
		t.Errorf("got %v, want health", err)
	}
}

func TestOnlyRootIsServed(t *testing.T) {
	t.Parallel()
	cgrouptest.Make(t) // This call skips the test unless it runs as root.
	dir, err := os.MkdirTemp("", "fence")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	startInProcess(t, dir)
	c, _ := connect(t, dir)
	await(t, "health", func() bool { return c.Healthy() == nil })
	socket := filepath.Join(dir, "s")
	if got := asNobody(t, socket); !strings.Contains(got, "permission denied") {
		t.Errorf("got %s, want the socket to be closed to others", got)
	}
	if err := os.Chmod(socket, 0o666); err != nil {
		t.Fatal(err)
	}
	if got := asNobody(t, socket); !strings.Contains(got, "only root may use the fence, not user 65534") {
		t.Errorf("got %s, want a refusal", got)
	}
}

func TestSilentFenceIsToldAndSoIsItsReturn(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cmd := startSubprocess(t, dir)
	c, _ := connect(t, dir)
	await(t, "health", func() bool { return c.Healthy() == nil })
	if err := cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	await(t, "the silence to be told", func() bool {
		err := c.Healthy()
		return err != nil && strings.Contains(err.Error(), "has not responded")
	})
	ctx, cancel := context.WithTimeout(context.Background(), 50*time.Millisecond)
	defer cancel()
	if err := c.Remove(ctx, "x"); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v, want the caller's own end", err)
	}
	if err := cmd.Process.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	await(t, "health", func() bool { return c.Healthy() == nil })
}

func TestOneFenceADirectoryAndLongPaths(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), strings.Repeat("long/", 40))
	startInProcess(t, dir)
	c, _ := connect(t, dir)
	await(t, "health over a path too long for a socket", func() bool { return c.Healthy() == nil })
	if err := NewServer(config(dir)).Run(context.Background()); err == nil || !strings.Contains(err.Error(), "another fence") {
		t.Errorf("got %v, want the directory to be locked", err)
	}
}

func TestNothingRunsOnAfterTheEnd(t *testing.T) {
	before := runtime.NumGoroutine()
	dir := t.TempDir()
	stop := startInProcess(t, dir)
	c, leave := connect(t, dir)
	g := cgrouptest.Make(t)
	mustAdd(t, c, "ended", g, 50*time.Millisecond)
	mustAdd(t, c, "held", g, time.Minute)
	await(t, "the end of one", func() bool { return c.Kill(soon(t), "ended") == nil })
	stop()
	leave()
	await(t, "the goroutines to end", func() bool { return runtime.NumGoroutine() <= before })
	if _, err := os.Stat(filepath.Join(dir, "s")); err == nil {
		t.Error("the socket is left")
	}
	if err := c.Remove(soon(t), "held"); !errors.Is(err, errClosed) {
		t.Errorf("got %v, want %v", err, errClosed)
	}
}

func TestNoFenceIsNoObstacle(t *testing.T) {
	t.Parallel()
	var c *Client
	c.Renew("x", time.Second)
	held, err := c.List(soon(t))
	if err := errors.Join(err, c.Add(soon(t), Entry{}), c.Remove(soon(t), "x"), c.Healthy()); err != nil || held != nil {
		t.Errorf("got %v, %v, want nothing at all", held, err)
	}
	if err := c.Kill(soon(t), "x"); !errors.Is(err, ErrNone) {
		t.Errorf("got %v, want %v", err, ErrNone)
	}
}

// The agent shuts down as soon as Client.Run returns. So Run must block until its context ends, even on a nil Client,
// which stands for an agent that runs without a fence.
func TestNoFenceIsKeptUntilTheEnd(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	var none *Client
	ended := make(chan error, 1)
	go func() { ended <- none.Run(ctx) }()
	select {
	case err := <-ended:
		t.Fatalf("it ended at once: %v", err)
	case <-time.After(50 * time.Millisecond):
	}
	cancel()
	if err := <-ended; err != nil {
		t.Errorf("got %v", err)
	}
}
