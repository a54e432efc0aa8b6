//go:build engine || full

package main

import (
	"archive/tar"
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ecs/agent/runtime/container/initwire"
	"ecs/test/cases"
)

// sent puts a tar into the container's directory, as an agent does, and runs the script.
func sent(t *testing.T, script string, change func(*initwire.StartRequest), entries ...tar.Header) *session {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, h := range entries {
		content := h.Uname
		if h.Uname, h.Size = "", int64(len(content)); h.Typeflag != tar.TypeXGlobalHeader {
			h.ModTime = time.Unix(1e9, 0)
		}
		if err := w.WriteHeader(&h); err != nil {
			t.Fatal(err)
		}
		if _, err := w.Write([]byte(content)); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return sentTar(t, script, change, &b)
}

func sentTar(t *testing.T, script string, change func(*initwire.StartRequest), b *bytes.Buffer) *session {
	t.Helper()
	c := start(t)
	if err := os.WriteFile(filepath.Join(c.dir, "ecs", initwire.Tar), b.Bytes(), 0o644); err != nil {
		t.Fatal(err)
	}
	o := shell(script)
	o.Unpack = true
	change(&o)
	s := c.accept(initwire.Position{})
	s.send(o)
	s.finish()
	c.done(s)
	return s
}

func TestTreesAreUnpacked(t *testing.T) {
	cases.EachTree(t, func(t *testing.T, tree cases.Tree) {
		script, want := tree.Script()
		s := sentTar(t, script, func(o *initwire.StartRequest) { o.Workdir = "/" }, tree.Tar(t))
		if got := s.stdout.String(); got != want {
			t.Errorf("got %+v, %q and\n%swant\n%s", s.failed, s.stderr.String(), got, want)
		}
	})
}

// TestUnpack: files, directories and links arrive as they were, and belong to the program's
// user, also where only root may create them.
func TestUnpack(t *testing.T) {
	tree := []tar.Header{
		{Typeflag: tar.TypeXGlobalHeader, PAXRecords: map[string]string{"comment": "as of git archive"}},
		{Typeflag: tar.TypeDir, Name: "./", Mode: 0o755},
		{Typeflag: tar.TypeDir, Name: "src/", Mode: 0o750},
		{Typeflag: tar.TypeDir, Name: "src/closed/", Mode: 0o555},
		{Typeflag: tar.TypeReg, Name: "src/closed/in", Mode: 0o400, Uname: "in"},
		{Typeflag: tar.TypeDir, Name: "src/empty/", Mode: 0o700},
		{Typeflag: tar.TypeReg, Name: "src/run", Mode: 0o4755, Uname: "#!/bin/sh\necho ran"},
		{Typeflag: tar.TypeSymlink, Name: "src/link", Linkname: "closed/in"},
		{Typeflag: tar.TypeLink, Name: "src/hard", Linkname: "src/run"},
		{Typeflag: tar.TypeReg, Name: "/etc/passwd", Mode: 0o644, Uname: "replaced"},
		{Typeflag: tar.TypeDir, Name: "tmp/", Mode: 0o755},
		{Typeflag: tar.TypeReg, Name: "tmp/deep/er", Mode: 0o600, Uname: "x"},
	}
	const look = `cd /src && busybox stat -c '%n %a %U' . closed closed/in empty run hard /tmp /tmp/deep && cat link && ./run && busybox stat -c %Y run && cat /etc/passwd
		echo new >made && busybox touch /tmp/deep/too && echo fine`
	for user, name := range map[string]string{"": "0", "app": "1000"} {
		t.Run(name, func(t *testing.T) {
			s := sent(t, strings.ReplaceAll(look, "%U", "%u"), func(o *initwire.StartRequest) { o.User, o.Workdir = user, "/src" }, tree...)
			want := ". 750 U\nclosed 555 U\nclosed/in 400 U\nempty 700 U\nrun 755 U\nhard 755 U\n/tmp 1777 U\n/tmp/deep 755 U\nin" +
				"ran\n1000000000\nreplacedfine\n"
			if got := s.stdout.String(); s.failed != nil || got != strings.ReplaceAll(want, "U", name) {
				t.Errorf("got %q, %q, %+v\nwant %q", got, s.stderr.String(), s.failed, strings.ReplaceAll(want, "U", name))
			}
		})
	}
}

// TestUnpackOverWhatExists: the first entries play the files of the image.
func TestUnpackOverWhatExists(t *testing.T) {
	into := map[string]string{initwire.NameRecord: "job.sh"}
	s := sent(t, `busybox touch /etc/built && busybox stat -c '%n %a %u' /etc /tmp/job.sh && busybox stat -c '%n %Y' /zones /lib2 &&
		cat /zones/UTC /localtime /zones/same /new /zones/job.sh /zones/more /gone/a && busybox readlink /lib2`,
		func(o *initwire.StartRequest) { o.User = "app" },
		tar.Header{Typeflag: tar.TypeDir, Name: "zones/", Mode: 0o755},
		tar.Header{Typeflag: tar.TypeReg, Name: "zones/UTC", Mode: 0o644, Uname: "UTC "},
		tar.Header{Typeflag: tar.TypeLink, Name: "zones/same", Linkname: "zones/UTC"},
		tar.Header{Typeflag: tar.TypeSymlink, Name: "localtime", Linkname: "zones/UTC"},
		tar.Header{Typeflag: tar.TypeSymlink, Name: "lib2", Linkname: "zones"},
		tar.Header{Typeflag: tar.TypeSymlink, Name: "gone", Linkname: "nowhere"},

		tar.Header{Typeflag: tar.TypeDir, Name: "etc/", Mode: 0o750},
		tar.Header{Typeflag: tar.TypeReg, Name: "localtime", Mode: 0o644, Uname: "Tokyo ", PAXRecords: into},
		tar.Header{Typeflag: tar.TypeReg, Name: "zones/same", Mode: 0o644, Uname: "other "},
		tar.Header{Typeflag: tar.TypeReg, Name: "tmp", Mode: 0o700, PAXRecords: into},
		tar.Header{Typeflag: tar.TypeReg, Name: "new", Mode: 0o644, Uname: "new ", PAXRecords: into},
		tar.Header{Typeflag: tar.TypeReg, Name: "lib2", Mode: 0o644, Uname: "job ", PAXRecords: into},
		tar.Header{Typeflag: tar.TypeReg, Name: "lib2/more", Mode: 0o644, Uname: "more "},
		tar.Header{Typeflag: tar.TypeReg, Name: "gone/a", Mode: 0o644, Uname: "a "})
	want := "/etc 755 1000\n/tmp/job.sh 700 1000\n/zones 1000000000\n/lib2 1000000000\nUTC Tokyo other new job more a zones\n"
	if got := s.stdout.String(); s.failed != nil || got != want {
		t.Errorf("got %q, %q, %+v\nwant %q", got, s.stderr.String(), s.failed, want)
	}
}

func TestWhatCantBeUnpacked(t *testing.T) {
	for want, entries := range map[string][]tar.Header{
		`unpack "/etc": is a directory`:           {{Typeflag: tar.TypeReg, Name: "etc", Uname: "x"}},
		`unpack "/etc/passwd/x": not a directory`: {{Typeflag: tar.TypeReg, Name: "etc/passwd/x"}},
		`unpack "/l": operation not permitted`:    {{Typeflag: tar.TypeSymlink, Name: "l", Linkname: "/proc/self"}, {Typeflag: tar.TypeDir, Name: "l/", Mode: 0o555}},
		`unpack "/.ecs/x": read-only file system`: {{Typeflag: tar.TypeReg, Name: ".ecs/x"}},
	} {
		s := sent(t, "echo started", func(*initwire.StartRequest) {}, entries...)
		if s.failed == nil || s.failed.Reason != initwire.BadFile || s.failed.Text != want {
			t.Errorf("got %+v and %q, want %s", s.failed, s.stdout.String(), want)
		}
	}
}
