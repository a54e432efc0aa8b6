//go:build engine || full

package integration

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

// TestFilesThatATaskLeftAreFetched runs a task that leaves a directory, a large file and
// malicious links and names, and fetches them through every node and with ecsctl.
func TestFilesThatATaskLeftAreFetched(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t)
	done := c.Run(t, 0, api.TaskRequest{Image: harness.Busybox, Outputs: []string{"/out", "/none", "/var/big", "/enemy"}, Command: harness.Sh(`
		mkdir -p /out/sub/deep /var /enemy
		printf alpha >/out/a; printf beta >/out/sub/deep/b; ln -s sub/deep/b /out/l; ln /out/a /out/hard
		chmod 4755 /out/a; mknod /out/fifo p
		yes 0123456789abcdef | head -c 20000000 >/var/big
		ln -s /etc/passwd /enemy/passwd; ln -s ../../../../../../etc /enemy/up; mkdir '/enemy/..x'; printf x '>/enemy/..x/y'
		exit 3`)})
	o := done.Outputs
	if done.ExitCode == nil || *done.ExitCode != 3 || o == nil || o.Truncated || o.Lost != "" || strings.Join(o.Missing, " ") != "/none" || o.Bytes < 20_000_000 {
		t.Fatalf("got %s %v %s, outputs %+v", done.Outcome, done.ExitCode, done.Reason, o)
	}
	path := "/v2/tasks/" + done.ID + "/outputs"
	for i := range c.Endpoints {
		status, header, body := c.Get(i, path)
		sum := sha256.Sum256(body)
		if status != http.StatusOK || int64(len(body)) != o.Bytes || hex.EncodeToString(sum[:]) != o.SHA256 || header.Get("Content-Type") != "application/x-tar" {
			t.Errorf("node %d: got %d with %d bytes, want the %d recorded", i, status, len(body), o.Bytes)
		}
		if n := entries(t, body); n != o.Entries {
			t.Errorf("node %d: got %d entries, want %d", i, n, o.Entries)
		}
	}
	status, header, part := c.Call(1, http.MethodGet, path, nil, "Range", "bytes=10000000-10000009")
	if status != http.StatusPartialContent || len(part) != 10 || header.Get("Content-Range") == "" {
		t.Errorf("range: got %d with %d bytes, %v", status, len(part), header)
	}

	dest := filepath.Join(t.TempDir(), "results")
	out, errOut, code := c.Ecsctl("tasks", "cp", done.ID, dest)
	if code != 1 || !strings.Contains(errOut, "/none") || !strings.Contains(errOut, `enemy/passwd" was not copied`) || !strings.Contains(errOut, `enemy/up" was not copied`) {
		t.Fatalf("cp: exit %d\n%s%s", code, out, errOut)
	}
	big := bytes.Repeat([]byte("0123456789abcdef\n"), 20_000_000/17+1)[:20_000_000]
	for name, want := range map[string][]byte{"out/a": []byte("alpha"), "out/hard": []byte("alpha"), "out/sub/deep/b": []byte("beta"), "out/l": []byte("beta"), "var/big": big} {
		got, err := os.ReadFile(filepath.Join(dest, name))
		if err != nil {
			t.Error(err)
		}
		equalBytes(t, name, got, want)
	}
	if info, err := os.Stat(filepath.Join(dest, "out/a")); err != nil || info.Mode() != 0o755 {
		t.Errorf("got %v, %v, want 0755 without the set-user-ID bit", info, err)
	}
	for _, name := range []string{"enemy/passwd", "enemy/up", "out/fifo"} {
		if _, err := os.Lstat(filepath.Join(dest, name)); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s: got %v, want it left out", name, err)
		}
	}
	if out, errOut, code := c.Ecsctl("tasks", "cp", done.ID+":/out/sub", "-"); code != 0 || entries(t, []byte(out)) != 3 {
		t.Errorf("one directory: exit %d %s", code, errOut)
	}
	if _, errOut, code := c.Ecsctl("tasks", "cp", done.ID+":/none", dest); code != 1 || !strings.Contains(errOut, "left nothing at /none") {
		t.Errorf("a path that was not there: exit %d %q", code, errOut)
	}
	if out, _, code := c.Ecsctl("tasks", "show", done.ID); code != 0 || !strings.Contains(out, "/none") || !strings.Contains(out, "entries in a tar") {
		t.Errorf("show: exit %d\n%s", code, out)
	}
}

// TestFilesInBothDirections sends a project of 200 MB to a program with little memory, which
// is not root, also reads its input, and builds something beside it.
func TestFilesInBothDirections(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t)
	dir := t.TempDir()
	src := filepath.Join(dir, "src")
	big := bytes.Repeat([]byte("0123456789abcdef\n"), 70_000_000/17) // more than 64 MiB, and twice the memory of the task
	err := errors.Join(os.MkdirAll(src+"/.git/refs/tags", 0o755), os.WriteFile(src+"/.git/pack", big, 0o444),
		os.WriteFile(src+"/build", []byte("#!/bin/sh\nsha256sum .git/pack >out/sum\n"), 0o755), os.Mkdir(src+"/out", 0o755), os.Symlink(".git/pack", src+"/link"))
	if err != nil {
		t.Fatal(err)
	}
	run := exec.Command(filepath.Join(harness.Binaries, "ecsctl"), "run", "-i", "-m", "32MiB", "-u", "4242:4242", "-w", "/src", "--timeout", "1m", "--file", src+":/src",
		"--output", "/src/out:"+dir+"/results", harness.Busybox, "sh", "-c", "cat >out/typed; ./build && stat -c '%a %u:%g' . .git/pack out && ls .git/refs && readlink link")
	run.Env, run.Stdin = c.Env(), strings.NewReader("typed")
	var said strings.Builder // has a notice if sending takes long
	run.Stderr = &said
	out, err := run.Output()
	if want := "755 4242:4242\n444 4242:4242\n755 4242:4242\ntags\n.git/pack\n"; err != nil || string(out) != want {
		t.Fatalf("got %v\n%s%swant\n%s", err, said.String(), out, want)
	}
	sum := sha256.Sum256(big)
	for name, want := range map[string]string{"typed": "typed", "sum": hex.EncodeToString(sum[:]) + "  .git/pack\n"} {
		if got, err := os.ReadFile(filepath.Join(dir, "results", name)); err != nil || string(got) != want {
			t.Errorf("%s: got %q, %v, want %q", name, got, err, want)
		}
	}
	id, errOut, code := c.Ecsctl("run", "-d", "--file", src+":/src", "--output", "/x", harness.Busybox, "cp", "/src/build", "/x")
	if code != 0 {
		t.Fatalf("detached: exit %d %s", code, errOut)
	}
	if _, errOut, code := c.Ecsctl("wait", strings.TrimSpace(id)); code != 0 {
		t.Errorf("wait: %s", errOut)
	}
	if out, errOut, _ := c.Ecsctl("cp", strings.TrimSpace(id)+":/x", "-"); entries(t, []byte(out)) != 1 {
		t.Errorf("detached: got %q %s, want the file that was sent", out, errOut)
	}
}

// entries returns the number of entries of a tar.
func entries(t *testing.T, b []byte) (n int) {
	t.Helper()
	for in := tar.NewReader(bytes.NewReader(b)); ; n++ {
		switch _, err := in.Next(); {
		case errors.Is(err, io.EOF):
			return n
		case err != nil:
			t.Fatalf("entry %d: %v", n, err)
		}
	}
}

func TestFilesAreBoundedAndSaidWhenThereAreNone(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t)
	cut := c.Run(t, 1, api.TaskRequest{Image: harness.Busybox, Outputs: []string{"/out"}, MaxOutputs: api.MaxOutputs, Timeouts: api.Timeouts{Run: api.Duration(time.Minute)},
		Command: harness.Sh(`mkdir /out; printf small >/out/a; truncate -s 100G /out/sparse`)})
	if o := cut.Outputs; o == nil || !o.Truncated || o.Lost != "" || o.Bytes > api.MaxOutputs {
		t.Errorf("a file of 100 GiB: got %+v of %s, want it truncated", o, cut.Outcome)
	}
	missing := c.Run(t, 0, api.TaskRequest{Image: harness.Busybox, Outputs: []string{"/nowhere", "/etc/passwd/x", "/loop/x"}, Command: harness.Sh(`ln -s loop /loop`)})
	if o := missing.Outputs; o == nil || o.Lost != "" || len(o.Missing) != 3 {
		t.Errorf("paths that lead nowhere: got %+v, want all three missing", o)
	}
	timedOut := c.Run(t, 2, api.TaskRequest{Image: harness.Busybox, Outputs: []string{"/out"}, Timeouts: api.Timeouts{Run: api.Duration(2 * time.Second)},
		Command: harness.Sh(`mkdir /out; printf "so far" >/out/a; sleep 60`)})
	dest := t.TempDir()
	if _, errOut, code := c.Ecsctl("tasks", "cp", timedOut.ID+":/out/a", dest); code != 0 || timedOut.Outcome != api.OutcomeTimedOut {
		t.Errorf("%s: exit %d %s", timedOut.Outcome, code, errOut)
	}
	got, _ := os.ReadFile(filepath.Join(dest, "a"))
	equalBytes(t, "of a program that timed out", got, []byte("so far"))

	live := c.Start(t, 0, api.TaskRequest{Image: harness.Busybox, Outputs: []string{"/out"}, Command: harness.Sh(`sleep 60`)})
	if status, h, body := c.Get(1, "/v2/tasks/"+live.ID+"/outputs"); status != http.StatusConflict || harness.Problem(t, h, body).Code != api.CodeNotFinished {
		t.Errorf("of a live task: got %d %s", status, body)
	}
	c.Cancel(t, 0, live.ID)
	none := c.Run(t, 0, api.TaskRequest{Image: harness.Busybox, Command: harness.Sh(`true`)})
	if status, h, body := c.Get(2, "/v2/tasks/"+none.ID+"/outputs"); status != http.StatusNotFound || harness.Problem(t, h, body).Code != api.CodeNoOutputs {
		t.Errorf("of a task that requested none: got %d %s", status, body)
	}
	if _, errOut, code := c.Ecsctl("tasks", "cp", none.ID, dest); code != 1 || !strings.Contains(errOut, "requested no outputs") {
		t.Errorf("cp: exit %d %q", code, errOut)
	}
	out, errOut, code := c.Ecsctl("run", "--max-outputs", "64MiB", "--output", "/out:"+filepath.Join(dest, "out"), harness.Busybox, "sh", "-c",
		"mkdir /out; echo ok >/out/report.xml; truncate -s 65M /out/core")
	got, _ = os.ReadFile(filepath.Join(dest, "out/report.xml"))
	if code != 125 || string(got) != "ok\n" || !strings.Contains(errOut, "/out/core (65.0 MiB)") {
		t.Errorf("beside a file that is too big: exit %d %s%s, report %q", code, out, errOut, got)
	}
}
