package runtimetest

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"testing"

	"ecs/agent/runtime"
	"ecs/agent/runtime/collect"
	"ecs/internal/task"
)

// File describes a file that a test program creates. It is a regular file if Content is set, a symbolic link if Link is
// set, and otherwise a directory.
type File struct{ Path, Content, Link string }

// startWithFiles starts a container whose program creates the files and then sleeps.
func startWithFiles(t *testing.T, h Harness, sleep string, files ...File) *attempt {
	t.Helper()
	var s task.Spec
	h.Image, s.Command = h.Leave(sleep, files...)
	s.Resources.Memory = 64 << 20
	return create(t, h, s.WithDefaults(task.V2, true)).start()
}

// archive is an in-memory destination for the tar that collect.Outputs writes. Like the agent's disk, it has limited
// space.
type archive struct {
	bytes.Buffer
	space int64
}

func (a *archive) Reserve(n int64) bool { a.space -= n; return a.space >= 0 }

// collectOutputs runs collect.Outputs on the given paths of the container. It returns the result and a listing of the
// tar. The listing has one line for each entry, in the form "path content", "path/" or "path -> target".
func (a *attempt) collectOutputs(l collect.Limits, paths ...string) (task.Outputs, string) {
	a.t.Helper()
	ctx, cancel := context.WithTimeout(a.ctx, timeout)
	defer cancel()
	to := &archive{space: 1 << 30}
	done, err := collect.Outputs(ctx, a.c, paths, to, l)
	if err != nil {
		a.t.Fatalf("collect: %v", err)
	}
	if done.Bytes != int64(to.Len()) || done.SHA256 != sha256.Sum256(to.Bytes()) {
		a.t.Errorf("got %d bytes, want the %d that were written and their hash", done.Bytes, to.Len())
	}
	var entries strings.Builder
	for in := tar.NewReader(to); ; {
		e, err := in.Next()
		if errors.Is(err, io.EOF) {
			return done, entries.String()
		}
		if err != nil {
			a.t.Fatalf("read the tar: %v", err)
		}
		content, err := io.ReadAll(in)
		if err != nil {
			a.t.Fatalf("read %s: %v", e.Name, err)
		}
		switch {
		case e.Typeflag == tar.TypeSymlink:
			fmt.Fprintf(&entries, "%s -> %s\n", e.Name, e.Linkname)
		case e.Typeflag == tar.TypeDir:
			fmt.Fprintf(&entries, "%s\n", e.Name)
		default:
			fmt.Fprintf(&entries, "%s %s\n", e.Name, content)
		}
	}
}

func wantFiles(t *testing.T, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("got files\n%swant\n%s", got, want)
	}
}

func filesAreCollected(t *testing.T, h Harness) {
	a := startWithFiles(t, h, "0s", File{Path: "/out/a", Content: "alpha"},
		File{Path: "/out/sub/deep/b", Content: "beta"}, File{Path: "/out/empty"},
		File{Path: "/out/l", Link: "/etc/passwd"}, File{Path: "/single", Content: "one"}, File{Path: "/link", Link: "out/sub"})
	a.exit()
	done, got := a.collectOutputs(collect.OutputLimits(), "/out", "/none", "/single", "/out2/x", "/single/x", "/link")
	a.remove()
	wantFiles(t, got, "out/\nout/a alpha\nout/empty/\nout/l -> /etc/passwd\nout/sub/\nout/sub/deep/\nout/sub/deep/b beta\nsingle one\nlink/\nlink/deep/\nlink/deep/b beta\n")
	if fmt.Sprint(done.Missing) != "[1 3 4]" || done.Entries != 11 || done.Truncated {
		t.Errorf("got %+v, want 11 entries and 3 paths missing", done)
	}
}

func outputsAreCreated(t *testing.T, h Harness) {
	s := task.Spec{User: "4242", Outputs: []string{"/out", "/new/empty"}, CreateOutputs: true}
	h.Image, s.Command = h.Leave("0s", File{Path: "/out/a", Content: "alpha"})
	a := create(t, h, s.WithDefaults(task.V2, true)).start()
	a.exit()
	_, got := a.collectOutputs(collect.OutputLimits(), s.Outputs...)
	a.remove()
	wantFiles(t, got, "out/\nout/a alpha\nnew/empty/\n")
}

// filesBehindALoop checks that a loop of symbolic links affects only the paths that lead through the loop.
func filesBehindALoop(t *testing.T, h Harness) {
	a := startWithFiles(t, h, "0s", File{Path: "/out/a", Content: "alpha"}, File{Path: "/out/self", Link: "self"},
		File{Path: "/loop", Link: "/loop"}, File{Path: "/there", Link: "back"}, File{Path: "/back", Link: "there"})
	a.exit()
	done, got := a.collectOutputs(collect.OutputLimits(),
		"/loop", "/loop/x", "/there", "/back/x/y", "/out/self/not a directory", "/out")
	a.remove()
	wantFiles(t, got, "out/\nout/a alpha\nout/self -> self\n")
	if fmt.Sprint(done.Missing) != "[0 1 2 3 4]" || done.Entries != 3 {
		t.Errorf("got %+v, want 3 entries and 5 paths missing", done)
	}
}

func filesAreCutAtAnEntry(t *testing.T, h Harness) {
	a := startWithFiles(t, h, "0s", File{Path: "/out/a", Content: "alpha"},
		File{Path: "/out/b", Content: strings.Repeat("x", 5000)}, File{Path: "/z", Content: "z"})
	a.exit()
	for limits, want := range map[collect.Limits]string{
		{Bytes: 1024 + 512 + 1024 + 512 + 4999, Entries: 10}: "out/\nout/a alpha\nz z\n",
		{Bytes: 1 << 20, Entries: 2}:                         "out/\nout/a alpha\n",
		{Bytes: 1 << 20, Entries: 1}:                         "out/\n",
	} {
		done, got := a.collectOutputs(limits, "/out", "/none", "/z")
		wantFiles(t, got, want)
		if !done.Truncated || fmt.Sprint(done.Missing) != "[1]" || done.Bytes > limits.Bytes {
			t.Errorf("%+v: got %+v, want it cut, and still said what was not there", limits, done)
		}
	}
	a.remove()
}

// filesAfterAKill checks that the files of a killed program can be collected. It also checks that the same files can be
// collected again after a restart of the agent.
func filesAfterAKill(t *testing.T, h Harness) {
	a := startWithFiles(t, h, "1m", File{Path: "/out", Content: "so far"})
	a.until("left")
	a.kill()
	a.exit()
	_, got := a.collectOutputs(collect.OutputLimits(), "/out")
	wantFiles(t, got, "out so far\n")
	a, err := a.adopt(h.Restart(t))
	if err != nil {
		t.Fatalf("adopt: %v", err)
	}
	_, _ = a.wait() // This test does not check how the program ended.
	_, got = a.collectOutputs(collect.OutputLimits(), "/out")
	wantFiles(t, got, "out so far\n")
	a.remove()
	if _, err := a.c.CopyOut(t.Context(), "/out"); err == nil || errors.Is(err, runtime.ErrNoPath) {
		t.Errorf("after the removal: got %v, want an error that is not about the path", err)
	}
}

func filesAfterARestart(t *testing.T, h Harness) {
	a := startWithFiles(t, h, "0s", File{Path: "/out/a", Content: "alpha"})
	a.exit()
	// Leave the stream from CopyOut open while the agent restarts below. This checks that an unfinished copy does not
	// change the container's exit status or files.
	content, err := a.c.CopyOut(t.Context(), "/out")
	if err != nil {
		t.Fatal(err)
	}
	defer content.Close()
	a, err = a.adopt(h.Restart(t))
	if err != nil {
		t.Fatalf("adopt: %v", err)
	}
	content.Close()
	if exit := a.exit(); exit.Code != 0 || exit.Interrupted != "" {
		t.Errorf("got %+v, want code 0", exit)
	}
	_, got := a.collectOutputs(collect.OutputLimits(), "/out")
	wantFiles(t, got, "out/\nout/a alpha\n")
	a.remove()
}

func copyEndsWithItsContext(t *testing.T, h Harness) {
	// The container engine may send the whole file before the context is cancelled, so the test also accepts a complete
	// copy.
	const size = 100_000
	a := startWithFiles(t, h, "0s", File{Path: "/out/a", Content: strings.Repeat("x", size)})
	a.exit()
	ctx, cancel := context.WithCancel(t.Context())
	content, err := a.c.CopyOut(ctx, "/out")
	if err != nil {
		t.Fatal(err)
	}
	cancel()
	if n, err := io.Copy(io.Discard, content); err == nil && n < size {
		t.Errorf("got %d bytes and a clean end, want an error", n)
	}
	content.Close()
	a.remove() // The cancelled copy must not block the removal.
}

func writtenBytes(t *testing.T, h Harness) {
	const size = 100_000
	a := startWithFiles(t, h, "1m", File{Path: "/some/where/large", Content: strings.Repeat("x", size)},
		File{Path: "/link", Link: "/usr"})
	a.until("left")
	n, err := a.c.Written(t.Context())
	if errors.Is(err, fs.ErrPermission) && os.Geteuid() != 0 {
		a.kill()
		a.remove()
		t.Skip("reading the engine's directories needs root")
	}
	if err != nil || n.Bytes < size || n.Bytes > 2*size {
		t.Errorf("got %d bytes and %v, want the %d of the file and little more", n.Bytes, err, size)
	}
	a.kill()
	if sizer, ok := a.c.(runtime.LayerSizer); ok {
		n, err := sizer.LayerSize(t.Context())
		if err != nil || n.Bytes < size || n.Bytes > 2*size {
			t.Errorf("after the end: got %d bytes and %v, want the %d of the file and little more", n.Bytes, err, size)
		}
	}
	a.remove()
	if n, err := a.c.Written(t.Context()); n.Bytes != 0 || err != nil {
		t.Errorf("after the removal: got %d bytes and %v, want none", n.Bytes, err)
	}
}
