package results_test

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ecs/cmd/ecsctl/internal/cli/clitest"
	"ecs/proto/api"
)

// file is an entry whose content is stored in its Uname: see leaving.
func file(name, content string) tar.Header {
	return tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: 0o644, Size: int64(len(content)), Uname: content}
}

func dir(name string) tar.Header { return tar.Header{Typeflag: tar.TypeDir, Name: name, Mode: 0o755} }

func link(kind byte, name, target string) tar.Header {
	return tar.Header{Typeflag: kind, Name: name, Linkname: target, Mode: 0o777}
}

// leaving returns a service whose task left these files.
func leaving(t *testing.T, entries ...tar.Header) *clitest.Service {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, h := range entries {
		content := h.Uname
		h.Uname = ""
		if err := w.WriteHeader(&h); err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(w, content); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	s := clitest.NewService(t)
	s.State, s.Tar = api.StateFinished, b.Bytes()
	sum := sha256.Sum256(s.Tar)
	s.Task.Spec.Outputs = []string{"/out", "/etc/x"}
	s.Task.Outputs = &api.Outputs{Bytes: int64(len(s.Tar)), Entries: len(entries), SHA256: hex.EncodeToString(sum[:])}
	return s
}

// tree returns the content of a directory: names with their content, "/" or "-> target".
func tree(t *testing.T, root string) map[string]string {
	t.Helper()
	found := map[string]string{}
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil || path == root {
			return err
		}
		name, _ := filepath.Rel(root, path)
		switch {
		case d.IsDir():
			found[name] = "/"
		case d.Type() == fs.ModeSymlink:
			target, err := os.Readlink(path)
			found[name] = "-> " + target
			return err
		default:
			content, err := os.ReadFile(path)
			found[name] = string(content)
			return err
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

func wantTree(t *testing.T, root string, want map[string]string) {
	t.Helper()
	got := tree(t, root)
	for name, content := range want {
		if got[name] != content {
			t.Errorf("%s: got %q, want %q", name, got[name], content)
		}
	}
	for name := range got {
		if _, ok := want[name]; !ok {
			t.Errorf("got %s as well: %q", name, got[name])
		}
	}
}

// A single file gets the name that is given for it, as with docker cp.
func TestCopyNamesAFile(t *testing.T) {
	s, home := leaving(t, dir("out/"), file("out/1", "one"), dir("out/sub/"), file("out/sub/2", "two")), t.TempDir()
	for _, args := range [][]string{{"t1:/out/1", home + "/one.txt"}, {"t1:/out/1", home + "/dir/"}, {"t1:/out/1", home}, {"t1:/out/sub", home + "/new"}, {"t1:/out/1", home + "/one.txt"}} {
		i := invoke(s)
		if status := i.Run(append([]string{"tasks", "cp"}, args...)); status != 0 {
			t.Errorf("%v: got status %d, %s", args, status, i.Err)
		}
	}
	wantTree(t, home, map[string]string{"one.txt": "one", "dir": "/", "dir/1": "one", "1": "one", "new": "/", "new/sub": "/", "new/sub/2": "two"})
}

func TestCopyWritesWhatWasLeft(t *testing.T) {
	suid := file("out/tool", "run me")
	suid.Mode, suid.ModTime = 0o6755, time.Unix(1_000_000, 0)
	closed := dir("out/closed/")
	closed.Mode = 0o500
	s := leaving(t, dir("out/"), suid, closed, file("out/closed/in", "in"), link(tar.TypeSymlink, "out/l", "closed/in"),
		link(tar.TypeSymlink, "out/closed/up", "../tool"), link(tar.TypeLink, "out/hard", "out/tool"), file("etc/x", "x"))
	all := map[string]string{"out": "/", "out/tool": "run me", "out/closed": "/", "out/closed/in": "in", "out/l": "-> closed/in",
		"out/closed/up": "-> ../tool", "out/hard": "run me", "etc": "/", "etc/x": "x"}
	dest := filepath.Join(t.TempDir(), "made", "here")
	t.Cleanup(func() { os.Chmod(dest+"/out/closed", 0o700) })
	for range 2 { // the second run replaces the files of the first
		i := invoke(s)
		if code := i.Run([]string{"tasks", "cp", "t1", dest}); code != 0 {
			t.Fatalf("got exit %d %s", code, i.Err)
		}
		wantTree(t, dest, all)
	}
	info, err := os.Stat(filepath.Join(dest, "out/tool"))
	if err != nil || info.Mode() != 0o755 || !info.ModTime().Equal(time.Unix(1_000_000, 0)) {
		t.Errorf("got %v %v, %v, want 0755 of its own time", info.Mode(), info.ModTime(), err)
	}

	if info, err := os.Stat(filepath.Join(dest, "out/closed")); err != nil || info.Mode().Perm() != 0o500 {
		t.Errorf("got %v, %v, want the directory's own mode", info, err)
	}

	for from, want := range map[string]map[string]string{
		"/out/l":        {"l": "in"},
		"/out/hard":     {"hard": "run me"},
		"/etc/.":        {"x": "x"},
		"out/tool":      {"tool": "run me"},
		"/etc/../etc/x": {"x": "x"},
	} {
		dest := t.TempDir()
		i := invoke(s)
		if code := i.Run([]string{"tasks", "cp", "t1:" + from, dest}); code != 0 {
			t.Errorf("%s: got exit %d %s", from, code, i.Err)
		}
		wantTree(t, dest, want)
	}
}

func TestCopyGivesTheTarItself(t *testing.T) {
	s := leaving(t, dir("out/"), dir("out/a/"), file("out/a/b", "beta"), file("out/ab", "no"))
	i := invoke(s)
	if code := i.Run([]string{"tasks", "cp", "t1", "-"}); code != 0 || i.Out.String() != string(s.Tar) {
		t.Errorf("got exit %d and %d bytes, want the original %d", code, len(i.Out.String()), len(s.Tar))
	}
	i = invoke(s)
	if code := i.Run([]string{"tasks", "cp", "t1:/out/a", "-"}); code != 0 {
		t.Fatalf("got exit %d %s", code, i.Err)
	}
	var names []string
	for r := tar.NewReader(strings.NewReader(i.Out.String())); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		names = append(names, h.Name)
	}
	if got := strings.Join(names, " "); got != "a/ a/b" {
		t.Errorf("got %s, want the selected entries", got)
	}
}

// TestCopyLetsNothingOut uses malicious tars.
func TestCopyLetsNothingOut(t *testing.T) {
	for name, tc := range map[string]struct {
		entries []tar.Header
		code    int
		want    map[string]string // in DEST, in addition to the existing "mine"
	}{
		"an absolute name":          {[]tar.Header{file("/victim", "evil")}, 1, nil},
		"a name that goes up":       {[]tar.Header{file("a/../../victim", "evil")}, 1, nil},
		"a name that only goes up":  {[]tar.Header{file("../victim", "evil")}, 1, nil},
		"a file through a link out": {[]tar.Header{link(tar.TypeSymlink, "l", ".."), file("l/victim", "evil")}, 1, map[string]string{"l": "/", "l/victim": "evil"}},
		"a file through a link in":  {[]tar.Header{link(tar.TypeSymlink, "l", "mine"), file("l", "new")}, 0, map[string]string{"l": "new"}},
		"links that lead out": {[]tar.Header{link(tar.TypeSymlink, "a", "/etc/passwd"), link(tar.TypeSymlink, "b", "../victim"), link(tar.TypeSymlink, "d/c", "../../victim"),
			link(tar.TypeSymlink, "e", "")}, 1, map[string]string{"d": "/"}},
		"a link behind a link":              {[]tar.Header{dir("x/"), link(tar.TypeSymlink, "x/y", "."), link(tar.TypeSymlink, "z", "x/y/../x/y/../../victim")}, 1, map[string]string{"x": "/", "x/y": "-> ."}},
		"a hard link out":                   {[]tar.Header{link(tar.TypeLink, "h", "../victim")}, 1, nil},
		"a hard link to what was there":     {[]tar.Header{link(tar.TypeLink, "h", "mine"), file("h", "evil")}, 1, map[string]string{"h": "evil"}},
		"a hard link to a link":             {[]tar.Header{link(tar.TypeSymlink, "l", "mine"), link(tar.TypeLink, "h", "l")}, 0, map[string]string{"l": "-> mine", "h": "-> mine"}},
		"devices":                           {[]tar.Header{{Typeflag: tar.TypeChar, Name: "null", Devmajor: 1, Devminor: 3}, {Typeflag: tar.TypeFifo, Name: "fifo"}}, 1, map[string]string{}},
		"through a link that was there":     {[]tar.Header{file("mylink/victim", "evil")}, 1, nil},
		"in place of a link that was there": {[]tar.Header{file("mylink", "new")}, 0, map[string]string{"mylink": "new"}},
		"a directory in place of a link":    {[]tar.Header{dir("mylink/"), file("mylink/victim", "new")}, 0, map[string]string{"mylink": "/", "mylink/victim": "new"}},
		"a directory in place of a file":    {[]tar.Header{dir("mine/"), file("mine/x", "x")}, 1, nil},
		"the link that was there":           {[]tar.Header{link(tar.TypeSymlink, "mylink", "..")}, 0, nil},
		"in place of a directory":           {[]tar.Header{file("d/x", "x"), file("d", "y")}, 1, map[string]string{"d": "/", "d/x": "x"}},
	} {
		t.Run(name, func(t *testing.T) {
			parent := t.TempDir()
			dest := filepath.Join(parent, "dest")
			outside := map[string]string{"victim": "whole", "dest": "/", "dest/mine": "mine", "dest/mylink": "-> .."}
			if err := errors.Join(os.Mkdir(dest, 0o755), os.WriteFile(filepath.Join(parent, "victim"), []byte("whole"), 0o644),
				os.WriteFile(filepath.Join(dest, "mine"), []byte("mine"), 0o644), os.Symlink("..", filepath.Join(dest, "mylink"))); err != nil {
				t.Fatal(err)
			}
			s := leaving(t, tc.entries...)
			s.Task.Spec.Outputs = []string{"/mine", "/x", "/l"}
			i := invoke(s)
			if code := i.Run([]string{"tasks", "cp", "t1", dest}); code != tc.code {
				t.Errorf("got exit %d %s, want %d", code, i.Err, tc.code)
			}
			for name, content := range tc.want {
				outside["dest/"+name] = content
			}
			wantTree(t, parent, outside)
		})
	}
}

func TestCopySaysWhatIsWrong(t *testing.T) {
	for want, change := range map[string]func(*clitest.Service) (arg string){
		"requested no outputs": func(s *clitest.Service) string { s.Task.Spec.Outputs = nil; return "t1" },
		"it is running": func(s *clitest.Service) string {
			s.Task.State = api.StateRunning
			return "t1"
		},
		"left nothing at /none":                   func(s *clitest.Service) string { s.Task.Outputs.Missing = []string{"/none"}; return "t1" },
		"contain no file or directory /elsewhere": func(*clitest.Service) string { return "t1:/elsewhere" },
		"received data is damaged":                func(s *clitest.Service) string { s.Task.Outputs.SHA256 = strings.Repeat("0", 64); return "t1" },
		"want a task's id":                        func(*clitest.Service) string { return ":/out" },
		`a link to "/etc/passwd", which is not`:   func(*clitest.Service) string { return "t1:/out/l" },
		"| tar x":                                 func(*clitest.Service) string { return "t1:/out" },
	} {
		s := leaving(t, file("out/a", "alpha"), link(tar.TypeSymlink, "out/l", "/etc/passwd"))
		arg := change(s)
		i := invoke(s)
		if code := i.Run([]string{"tasks", "cp", arg, t.TempDir()}); code == 0 || !strings.Contains(i.Err.String(), want) {
			t.Errorf("got exit %d %q, want %q", code, i.Err, want)
		}
	}
}

// A copy fails only if what it asks for is incomplete, or may be.
func TestCopyOfIncompleteFiles(t *testing.T) {
	named := []api.LeftOut{{Path: "/out/big/core"}}
	for _, tc := range []struct {
		from    string
		leftOut []api.LeftOut
		count   int
		status  int
	}{{"", named, 1, 1}, {":/out/big", named, 1, 1}, {":/out/small", named, 1, 0}, {":/out/small", named, 17, 1}, {":/out/small", nil, 0, 1}, {":/out/small/a", nil, 0, 0}} {
		s := leaving(t, dir("out/big/"), file("out/small/a", "alpha"))
		s.Task.Outputs.Truncated, s.Task.Outputs.LeftOut, s.Task.Outputs.LeftOutCount = true, tc.leftOut, tc.count
		i := invoke(s)
		if status := i.Run([]string{"cp", "t1" + tc.from, t.TempDir()}); status != tc.status || strings.Contains(i.Err.String(), "files are incomplete") != (status == 1) {
			t.Errorf("%+v: got status %d, %s", tc, status, i.Err)
		}
	}
}

func TestADownloadThatIsCutContinues(t *testing.T) {
	s := leaving(t, file("out/a", strings.Repeat("alpha", 1000)))
	cutting := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, "/outputs") {
			s.ServeHTTP(w, r)
			return
		}
		from := 0
		fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-", &from)
		w.Header().Set("Content-Length", fmt.Sprint(len(s.Tar)-from))
		w.WriteHeader(http.StatusPartialContent)
		w.Write(s.Tar[from:min(from+2000, len(s.Tar))])
	}))
	defer cutting.Close()
	i, dest := invoke(s, "ECS_ENDPOINT="+cutting.URL), t.TempDir()
	if status := i.Run([]string{"cp", "t1:/out/a", dest}); status != 0 {
		t.Errorf("got status %d, %s", status, i.Err)
	}
	wantTree(t, dest, map[string]string{"a": strings.Repeat("alpha", 1000)})
}
