package results_test

import (
	"archive/tar"
	"errors"
	"io"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/cli/clitest"
	"ecs/proto/api"
)

// A directory gets the given name, and so does a single file. The status is the program's.
func TestRunBringsOutputsHome(t *testing.T) {
	s := leaving(t, dir("out/"), file("out/a", "1"), link(tar.TypeSymlink, "out/l", "a"), link(tar.TypeSymlink, "out/up", "../etc/x"),
		link(tar.TypeLink, "out/hard", "out/a"), dir("out/sub/"), file("out/sub/b", "2"), file("etc/x", "x"))
	s.Task.ExitCode, s.Task.Outputs.Missing = new(3), []string{"/none"}
	home := t.TempDir()
	i := invoke(s)
	status := i.Run([]string{"run", "--output", "/out:" + home + "/results", "--output", "/etc/x:" + home + "/new/one.txt", "--output", "/none:" + home + "/none",
		"--output", "/kept", "busybox"})
	if status != 3 || !strings.Contains(i.Err.String(), "left nothing at /none") || !strings.Contains(i.Err.String(), `results/up" was not copied`) {
		t.Errorf("got status %d and %q, want 3 and what is missing or left out", status, i.Err)
	}
	if got := s.Submitted[0].Outputs; !slices.Equal(got, []string{"/out", "/etc/x", "/none", "/kept"}) {
		t.Errorf("got outputs %v", got)
	}
	wantTree(t, home, map[string]string{"results": "/", "results/a": "1", "results/l": "-> a", "results/hard": "1", "results/sub": "/", "results/sub/b": "2",
		"new": "/", "new/one.txt": "x"})
	for _, bad := range [][]string{{"--output", "/out:", "busybox"}, {"--output", ":x", "busybox"}, {"-d", "--output", "/out:x", "busybox"},
		{"--output", "out:x", "busybox"}, {"--output", "/a:-", "--output", "/b:-", "busybox"}} {
		i := invoke(s)
		if status := i.Run(append([]string{"run"}, bad...)); status != cli.ExitService || len(s.Submitted) != 1 {
			t.Errorf("%v: got status %d, %s", bad, status, i.Err)
		}
	}
}

// What there was no room for is named, and so is the way to the rest.
func TestRunNamesWhatIsLeftOut(t *testing.T) {
	s := leaving(t, dir("out/"), file("out/report.xml", "ok"))
	s.Task.Spec.Outputs = []string{"/out", "/big"}
	s.Task.Outputs.Missing, s.Task.Outputs.Truncated = nil, true
	s.Task.Outputs.LeftOut, s.Task.Outputs.LeftOutCount = []api.LeftOut{{Path: "/out/core", Bytes: 65 << 20}, {Path: "/big"}}, 5
	home := t.TempDir()
	i := invoke(s)
	if status := i.Run([]string{"run", "--output", "/out:" + home + "/out", "--output", "/big:" + home + "/big", "busybox"}); status != cli.ExitService {
		t.Errorf("got status %d, %s", status, i.Err)
	}
	if got := i.Err.String(); !strings.Contains(got, "/out/core (65.0 MiB), /big and 3 more") || strings.Count(got, "\n") != 1 {
		t.Errorf("got %q, want one line with the names", got)
	}
	wantTree(t, home, map[string]string{"out": "/", "out/report.xml": "ok"})
	i = invoke(s)
	i.Run([]string{"run", "--output", "/out", "--output", "/big", "busybox"})
	if got := i.Err.String(); !strings.Contains(got, "/out/core") || !strings.Contains(got, "ecsctl cp t1") {
		t.Errorf("got %q, want the names and how to get the files", got)
	}
	i = invoke(s)
	if status := i.Run([]string{"cp", "t1:/big", home}); status != 1 || !strings.Contains(i.Err.String(), "left out: /out/core (65.0 MiB), /big") {
		t.Errorf("got status %d, %s", status, i.Err)
	}
}

func TestWhereAResultLands(t *testing.T) {
	inResults := map[string]string{"results": "/", "results/report.txt": "ok"}
	for output, want := range map[string]map[string]string{
		"/out/report.txt:./results":  inResults,
		"/out/report.txt:./results/": inResults,
		"/out/report.txt:.":          {"results": "/", "report.txt": "ok"},
		"/out/report.txt:new/":       {"results": "/", "new": "/", "new/report.txt": "ok"},
		"/out/report.txt:new/.":      {"results": "/", "new": "/", "new/report.txt": "ok"},
		"/out/report.txt:new":        {"results": "/", "new": "ok"},
		"/out/:./results":            inResults,
		"//out/.:results/":           inResults,
	} {
		t.Run(output, func(t *testing.T) {
			t.Chdir(t.TempDir())
			if err := os.Mkdir("results", 0o750); err != nil {
				t.Fatal(err)
			}
			i := invoke(leaving(t, dir("out/"), file("out/report.txt", "ok")))
			if status := i.Run([]string{"run", "--output", output, "busybox"}); status != 0 {
				t.Errorf("got status %d, %s", status, i.Err)
			}
			wantTree(t, ".", want)
			if info, err := os.Stat("results"); err != nil || info.Mode().Perm() != 0o750 {
				t.Errorf("got %v, %v, want the destination's mode as it was", info, err)
			}
		})
	}
}

func TestAResultIsWrittenIntoAPipe(t *testing.T) {
	pipe := t.TempDir() + "/pipe"
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	reader, err := os.OpenFile(pipe, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	i := invoke(leaving(t, file("out/a", "ok")))
	status := i.Run([]string{"run", "--output", "/out/a:" + pipe, "busybox"})
	if got, err := io.ReadAll(reader); status != 0 || string(got) != "ok" {
		t.Errorf("got status %d, %s, and %q, %v from the pipe", status, i.Err, got, err)
	}
}

func TestAResultGoesToStdoutAlone(t *testing.T) {
	s := leaving(t, dir("out/"), file("out/report.txt", "ok"))
	s.Events = []api.Event{clitest.OutputEvent(1, api.Stdout, 0, "chatter")}
	i := invoke(s)
	if status := i.Run([]string{"run", "--output", "/out/report.txt:-", "--output", "/out", "busybox"}); status != 0 || !strings.HasPrefix(i.Err.String(), "chatter") {
		t.Errorf("got status %d, %s", status, i.Err)
	}
	if got := clitest.Entries(t, []byte(i.Out.String())); !slices.Equal(got, []string{"report.txt 0644 2"}) || !slices.Equal(s.Submitted[0].Outputs, []string{"/out"}) {
		t.Errorf("got %q of the outputs %q", got, s.Submitted[0].Outputs)
	}
}

func TestRunFailsIfAResultHasNotArrived(t *testing.T) {
	for want, change := range map[string]func(*clitest.Service){
		"left nothing at /out":   func(s *clitest.Service) { s.Task.Outputs.Missing = []string{"/out"} },
		"at most 64.0 MiB":       func(s *clitest.Service) { s.Task.Outputs.Truncated = true },
		"lost: the node is gone": func(s *clitest.Service) { s.Task.Outputs.Lost = "the node is gone" },
	} {
		for _, output := range []string{"/out", "/out:" + t.TempDir()} {
			s := leaving(t, dir("out/"))
			change(s)
			i := invoke(s)
			if status := i.Run([]string{"run", "--output", output, "busybox"}); status != cli.ExitService || strings.Count(i.Err.String(), want) != 1 {
				t.Errorf("--output %s: got status %d, %s, want 125 and %s", output, status, i.Err, want)
			}
		}
	}
}

func TestAnOutputInsideAnotherIsChecked(t *testing.T) {
	for inner, want := range map[string]int{"/out/a": 0, "/out/none": cli.ExitService} {
		i := invoke(leaving(t, dir("out/"), file("out/a", "1")))
		if status := i.Run([]string{"run", "--output", inner, "--output", "/out", "busybox"}); status != want {
			t.Errorf("%s: got status %d, %s, want %d", inner, status, i.Err, want)
		}
	}
}

// The first tar is what an agent of an earlier version makes of an output that is a link.
func TestALinkOfOneRunDoesNotLeadTheNextAstray(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := errors.Join(os.Mkdir("private", 0o755), os.WriteFile("private/a", []byte("mine"), 0o644)); err != nil {
		t.Fatal(err)
	}
	run := func(want int, output string, left ...tar.Header) {
		t.Helper()
		i := invoke(leaving(t, left...))
		if status := i.Run([]string{"run", "--output", output, "busybox"}); status != want {
			t.Errorf("--output %s: got status %d, %s, want %d", output, status, i.Err, want)
		}
	}
	run(cli.ExitService, "/out:./results", link(tar.TypeSymlink, "out", "private"))
	run(0, "/out:./results", dir("out/"), file("out/a", "theirs"))
	run(0, "/out:.", dir("out/"), link(tar.TypeSymlink, "out/planted", "private"), link(tar.TypeSymlink, "out/dangling", "none"))
	run(cli.ExitService, "/out:planted", dir("out/"), file("out/a", "theirs"))
	run(0, "/out:dangling", dir("out/"), file("out/a", "theirs"))
	wantTree(t, ".", map[string]string{"private": "/", "private/a": "mine", "results": "/", "results/a": "theirs", "planted": "-> private",
		"dangling": "/", "dangling/a": "theirs"})

	elsewhere := t.TempDir()
	if err := os.Symlink(elsewhere, "mine"); err != nil {
		t.Fatal(err)
	}
	run(0, "/out:mine", dir("out/"), file("out/a", "theirs"))
	wantTree(t, elsewhere, map[string]string{"a": "theirs"})
}

func TestOneOutputDoesNotReplaceAnother(t *testing.T) {
	for _, c := range []struct {
		first, second string
		collides      bool
	}{
		{"/a/f:r/f", "/b/f:./r/f", true},
		{"/a/f:r/", "/b/f:r/", true},
		{"/a:r", "/b:r", true},
		{"/a:r", "/a/f:r/f", false},
		{"/a:r", "/equal:r", false},
	} {
		t.Chdir(t.TempDir())
		i := invoke(leaving(t, dir("a/"), file("a/f", "1"), dir("b/"), file("b/f", "2"), dir("equal/"), file("equal/f", "1")))
		status := i.Run([]string{"run", "--output", c.first, "--output", c.second, "busybox"})
		if (status != 0) != c.collides || strings.Contains(i.Err.String(), `"/b/f" would replace the copy of "/a/f"`) != c.collides {
			t.Errorf("%+v: got status %d, %s", c, status, i.Err)
		}
		if got, err := os.ReadFile("r/f"); string(got) != "1" {
			t.Errorf("%+v: got %q, %v, want the first file", c, got, err)
		}
	}
}

func TestCopyFailsAfterARollbackThatNobodyWasToldOf(t *testing.T) {
	for _, from := range []string{"t1:/out", "t1:/out/rows"} {
		for _, r := range []api.Rollback{{}, {FilesKept: true}, {Reported: true}} {
			s := leaving(t, dir("out/"), file("out/rows", "1"))
			s.Task.Rollback = &r
			home := t.TempDir()
			i := invoke(s)
			status := i.Run([]string{"cp", from, home})
			if (status == 0) != r.Reported || strings.Contains(i.Err.String(), "may be incomplete") == r.Reported {
				t.Errorf("%s after %+v: got status %d, %s", from, r, status, i.Err)
			}
			if copied, _ := os.ReadDir(home); len(copied) != 1 {
				t.Errorf("%s after %+v: got %v, want the files all the same", from, r, copied)
			}
		}
	}
}
