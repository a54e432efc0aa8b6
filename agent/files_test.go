package agent

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ecs/agent/files"
	"ecs/agent/runtime/fake"
	"ecs/agent/server"
	"ecs/internal/task"
)

// tarOf returns a tar with one file, /src.
func tarOf(t *testing.T, content string) []byte {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	err := w.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: "src", Size: int64(len(content))})
	if err == nil {
		_, err = io.WriteString(w, content)
	}
	if err = errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// pieces returns a function that delivers b in small pieces, one per call, for use as the last argument of SendFiles.
// After the last piece, the function returns err. If err is nil, the function instead blocks until its context ends.
func pieces(b []byte, err error) func(context.Context) ([]byte, error) {
	return func(ctx context.Context) ([]byte, error) {
		if len(b) > 0 {
			piece := b[:min(len(b), 600)]
			b = b[len(piece):]
			return piece, nil
		}
		if err == nil {
			<-ctx.Done()
			err = context.Cause(ctx)
		}
		return nil, err
	}
}

func awaiting(script string) task.Spec {
	s := command(script)
	s.AwaitFiles = true
	return s
}

// The program starts once its input files have arrived, no matter how many uploads of them have failed before.
func TestFilesAreAwaited(t *testing.T) {
	inRestarts(t, func(c *cluster, _ *fake.Engine) {
		tok := c.assign("t1", awaiting("cat /src"))
		begun := func() error { return nil }
		time.Sleep(50 * time.Second) // The attempt waits a minute for data, so it still accepts files after this pause.
		broken := errors.New("broken")
		good := tarOf(t, "text")
		if err := c.agent.SendFiles(c.t.Context(), tok, begun, pieces(good[:700], broken)); !errors.Is(err, broken) {
			t.Errorf("got %v, want the sender's error", err)
		}
		if err := c.agent.SendFiles(c.t.Context(), tok, begun, pieces([]byte(strings.Repeat("no tar", 200)), io.EOF)); !errors.As(err, new(*files.Refused)) {
			t.Errorf("got %v, want it refused", err)
		}
		hanging := make(chan error)
		go func() { hanging <- c.agent.SendFiles(c.t.Context(), tok, begun, pieces(good[:700], nil)) }()
		// The two sleeps add up to 100 seconds, which exceeds the attempt's one-minute timeout for input data. The
		// attempt still accepts files, because the data of the uploads above has restarted that timeout.
		time.Sleep(50 * time.Second)
		if err := c.agent.SendFiles(c.t.Context(), tok, begun, pieces(good, io.EOF)); err != nil {
			t.Errorf("got %v, want the files taken", err)
		}
		if err := <-hanging; !errors.Is(err, files.ErrReplaced) {
			t.Errorf("the sender before: got %v, want %v", err, files.ErrReplaced)
		}
		if got := c.result(tok, 5*time.Second).result; got.Outcome != task.Exited || string(got.Stdout.Head) != "text" {
			t.Errorf("got %+v with %q", got, got.Stdout.Head)
		}
		if left, err := filepath.Glob(c.cfg.FilesDir + "/files-*"); err != nil || len(left) > 0 {
			t.Errorf("left %v, %v", left, err)
		}
	})
}

func TestFilesThatDoNotCome(t *testing.T) {
	inRestarts(t, func(c *cluster, _ *fake.Engine) {
		begun := func() error { return nil }
		silent, refused, slow := c.assign("t1", awaiting("exit 0")), c.assign("t2", awaiting("exit 0")), c.assign("t3", awaiting("exit 0"))
		stopped, other := c.assign("t4", awaiting("exit 0")), c.assign("t5", command("sleep 1h"))
		time.Sleep(time.Second)
		if err := c.agent.SendFiles(c.t.Context(), refused, begun, pieces([]byte(strings.Repeat("no tar", 200)), io.EOF)); err == nil {
			t.Error("it was not refused")
		}
		partly := c.assign("t6", awaiting("exit 0"))
		time.Sleep(time.Second)
		if err := c.agent.SendFiles(c.t.Context(), partly, begun, pieces(tarOf(t, "text")[:700], errors.New("10.0.0.1 is gone"))); err == nil {
			t.Error("a part of a tar was accepted")
		}
		if err := c.agent.SendFiles(c.t.Context(), other, begun, nil); !errors.Is(err, files.ErrNotAwaited) {
			t.Errorf("got %v, want %v", err, files.ErrNotAwaited)
		}
		if err := c.agent.SendFiles(c.t.Context(), task.AttemptID{Task: "none"}, begun, nil); !errors.Is(err, server.ErrNoAttempt) {
			t.Errorf("got %v, want %v", err, server.ErrNoAttempt)
		}
		ended := make(chan error)
		go func() {
			ended <- c.agent.SendFiles(c.t.Context(), slow, begun, func(ctx context.Context) ([]byte, error) {
				time.Sleep(50 * time.Second)
				return make([]byte, 1), ctx.Err()
			})
		}()
		c.cancelTask(stopped)
		for tok, want := range map[task.AttemptID]string{silent: "nothing came for 1m0s", refused: "not a complete tar", partly: "before that: they came only in part"} {
			if got := c.result(tok, 2*time.Minute).result; got.Outcome != task.StartFailed || !strings.Contains(got.Reason, want) {
				t.Errorf("%s: got %+v, want %s", tok.Task, got, want)
			}
		}
		if got := c.result(slow, 2*time.Hour).result; got.Outcome != task.StartFailed || !strings.Contains(got.Reason, "1h0m0s") {
			t.Errorf("one byte a minute: got %+v", got)
		}
		if err := <-ended; err == nil {
			t.Error("the slow sender succeeded")
		}
		if got := c.result(stopped, time.Minute).result; got.Outcome != task.Cancelled {
			t.Errorf("stopped: got %+v", got)
		}
	})
}

func TestTheTarOfARequest(t *testing.T) {
	inRestarts(t, func(c *cluster, _ *fake.Engine) {
		good, bad := command("cat /src"), command("exit 0")
		good.FilesTar, bad.FilesTar = tarOf(t, "text"), []byte(strings.Repeat("no tar", 200))
		if got := c.result(c.assign("t1", good), 5*time.Second).result; got.Outcome != task.Exited || string(got.Stdout.Head) != "text" {
			t.Errorf("got %+v with %q", got, got.Stdout.Head)
		}
		if got := c.result(c.assign("t2", bad), 5*time.Second).result; got.Outcome != task.StartFailed || !strings.Contains(got.Reason, "not a complete tar") {
			t.Errorf("got %+v, want the tar refused", got)
		}
		if left, err := filepath.Glob(c.cfg.FilesDir + "/files-*"); err != nil || len(left) > 0 {
			t.Errorf("left %v, %v", left, err)
		}
	})
}

// If a task's input files do not fit on the disk, that is the node's fault. The attempt therefore ends as interrupted,
// so that the task may run on another node. This holds whether the client sends the files once or keeps retrying.
func TestAnAttemptWithoutDiskSpaceIsGivenUp(t *testing.T) {
	inRestarts(t, func(c *cluster, _ *fake.Engine) {
		once, often := c.assign("t1", awaiting("exit 0")), c.assign("t2", awaiting("exit 0"))
		time.Sleep(time.Second)
		send := func(tok task.AttemptID) error {
			return c.agent.SendFiles(c.t.Context(), tok, func() error { return nil }, pieces(nil, files.ErrDiskFull))
		}
		began := time.Now()
		for err := send(once); errors.Is(err, files.ErrDiskFull) && time.Since(began) < time.Hour; err = send(often) {
			time.Sleep(10 * time.Second)
		}
		if took := time.Since(began); took < diskFullTimeout || took > 2*diskFullTimeout {
			t.Errorf("the attempt waited for %s, want about %s", took, diskFullTimeout)
		}
		for _, tok := range []task.AttemptID{once, often} {
			if got := c.result(tok, time.Minute).result; got.Outcome != task.Interrupted || !strings.Contains(got.Reason, "no space") {
				t.Errorf("%s: got %+v, want it interrupted for lack of room", tok.Task, got)
			}
		}
	})
}
