package pack

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"ecs/proto/api"
	"ecs/test/cases"
)

// project changes to a new directory with a checkout, repo, and a file beside it.
func project(t *testing.T) {
	t.Helper()
	dir := t.TempDir()
	t.Chdir(dir)
	err := errors.Join(os.MkdirAll("repo/sub", 0o755), os.WriteFile("repo/job.sh", []byte("echo"), 0o755), os.WriteFile("secret", []byte("secret"), 0o600),
		os.Symlink("../job.sh", "repo/sub/inside"), os.Symlink("../secret", "repo/config"), os.Symlink(dir+"/secret", "repo/absolute"),
		os.Symlink("..", "repo/sub/up"), os.Symlink("sub/up/../secret", "repo/through"), os.Symlink("..", "repo/parent"),
		os.Symlink("repo/job.sh", "tool"), os.Symlink("repo/sub", "short"))
	if err != nil {
		t.Fatal(err)
	}
}

// listed returns the entries of the tar as "name", "name=content" or "name -> target", with
// "(as NAME)" for the name that a file gets in a directory.
func listed(t *testing.T, f *Files) (all []string) {
	t.Helper()
	var b bytes.Buffer
	if err := f.Write(&b); err != nil {
		t.Fatal(err)
	}
	for in := tar.NewReader(&b); ; {
		h, err := in.Next()
		if errors.Is(err, io.EOF) {
			return all
		}
		if err != nil {
			t.Fatal(err)
		}
		switch content, _ := io.ReadAll(in); h.Typeflag {
		case tar.TypeReg:
			h.Name += "=" + string(content)
		case tar.TypeSymlink:
			h.Name += " -> " + path.Base(h.Linkname)
		}
		if name := h.PAXRecords[api.TarNameRecord]; name != "" {
			h.Name += fmt.Sprintf(" (as %s)", name)
		}
		all = append(all, h.Name)
	}
}

func TestWhereFilesGo(t *testing.T) {
	project(t)
	for value, want := range map[string]string{
		"repo/job.sh:/tmp/":         "tmp/job.sh=echo",
		"repo/job.sh:/tmp/.":        "tmp/job.sh=echo",
		"repo/job.sh:/":             "job.sh=echo",
		"repo/job.sh:/tmp":          "tmp=echo (as job.sh)",
		"repo/job.sh://a/../b:0600": "b=echo (as job.sh)",
		"tool:/bin/":                "bin/tool=echo",
		"short:/x/":                 "x/, x/inside -> job.sh, x/up -> ..",
		"repo/sub/.:/":              "./, inside -> job.sh, up -> ..",
	} {
		f, err := Find([]string{value}, false)
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(listed(t, f), ", "); got != want {
			t.Errorf("%s: got %s, want %s", value, got, want)
		}
	}
	for want, values := range map[string][]string{
		"in /proc":        {"tool:/a/../proc/"},
		"an absolute DST": {"tool:job.sh"},
	} {
		if _, err := Find(values, false); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: got %v, want %s", values, err, want)
		}
	}
}

func TestAFileWithAWrongSizeIsSentWhole(t *testing.T) {
	content, err := os.ReadFile("/proc/version")
	if err != nil {
		t.Fatal(err)
	}
	f, err := Find([]string{"/proc/version:/"}, false)
	if err != nil {
		t.Fatal(err)
	}
	if got := listed(t, f); !slices.Equal(got, []string{"version=" + string(content)}) {
		t.Errorf("got %q, want %q", got, content)
	}
}

func TestTreesArePacked(t *testing.T) {
	// A command with --key may be repeated with a newer ecsctl, so the digests must never change.
	digests := map[string]string{
		"modes": "sha256:a9a78eb48ce819ea7e080e47f1a397f5833f087c75ef16e95c7ed11b2050f792",
		"links": "sha256:0fb4192869d6891725e8087e883d9dd6c393c23fe89144f11d6c5153f87682ab",
		"sizes": "sha256:57b052645dbaebc00458663015abb1ce598a1197e847c32851d10c55d1f7741d",
	}
	cases.EachTree(t, func(t *testing.T, tree cases.Tree) {
		var b bytes.Buffer
		f, err := Named(cases.Unpack(t, tree.Tar(t))+"/tree", "tree")
		if err == nil {
			err = f.Write(&b)
		}
		if err != nil {
			t.Fatal(err)
		}
		tree.Check(t, cases.Unpack(t, &b))
		if got, err := f.Digest(); got != digests[tree.Name] {
			t.Errorf("got the digest %s, %v, want %s", got, err, digests[tree.Name])
		}
	})
}

func TestWhichFilesArePlain(t *testing.T) {
	project(t)
	if err := errors.Join(os.MkdirAll("full/sub", 0o755), os.WriteFile("full/sub/a", nil, 0o644), os.Mkdir("empty", 0o755)); err != nil {
		t.Fatal(err)
	}
	for values, want := range map[string]bool{"full:/ tool:/a": true, "full:/ tool:/a tool:/b": false, "empty:/e tool:/else": false, "short:/s": false} {
		if f, err := Find(strings.Fields(values), false); err != nil || f.IsPlain(2) != want {
			t.Errorf("%s: got %v, want plain to be %v", values, err, want)
		}
	}
}

func TestLinksThatLeadOut(t *testing.T) {
	project(t)
	inside := []string{"r/job.sh=echo", "r/parent -> ..", "r/sub/", "r/sub/inside -> job.sh", "r/sub/up -> .."}
	for follow, tc := range map[bool]struct {
		want []string
		out  int
	}{
		false: {slices.Concat([]string{"r/", "r/absolute -> secret", "r/config -> secret"}, inside, []string{"r/through -> secret"}), 4},
		true:  {slices.Concat([]string{"r/", "r/absolute=secret", "r/config=secret"}, inside, []string{"r/through=secret"}), 1},
	} {
		f, err := Find([]string{"repo:/r"}, follow)
		if err != nil {
			t.Fatal(err)
		}
		if got := listed(t, f); !slices.Equal(got, tc.want) || len(f.LeadingOut) != tc.out {
			t.Errorf("following links %v: got %q and %q\nwant %q and %d that lead out", follow, got, f.LeadingOut, tc.want, tc.out)
		}
	}
}

func TestDigestNoticesEverythingButTimes(t *testing.T) {
	project(t)
	digest := func(value string) string {
		f, err := Find([]string{value}, false)
		if err != nil {
			t.Fatal(err)
		}
		d, err := f.Digest()
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	seen := []string{digest("repo:/r"), digest("repo:/other")}
	if then := time.Unix(5, 5); errors.Join(os.Chtimes("repo/job.sh", then, then), os.Chtimes("repo", then, then)) != nil || digest("repo:/r") != seen[0] {
		t.Error("other times give another digest")
	}
	for i, change := range []func() error{
		func() error { return os.WriteFile("repo/job.sh", []byte("ohce"), 0) },
		func() error { return os.Chmod("repo/job.sh", 0o700) },
		func() error { return os.Mkdir("repo/empty", 0o755) },
		func() error { return errors.Join(os.Remove("repo/config"), os.Symlink("job.sh", "repo/config")) },
	} {
		if err := change(); err != nil {
			t.Fatal(err)
		}
		seen = append(seen, digest("repo:/r"))
		if distinct := slices.Compact(slices.Sorted(slices.Values(seen))); len(distinct) != len(seen) {
			t.Fatalf("change %d: got the digests %v, want different ones", i, seen)
		}
	}
}

func TestTheEndOfANameIsNotTakenForAMode(t *testing.T) {
	for value, want := range map[string]string{
		"f:/job:755": "/job 755", "f:/job:0644": "/job 644", "f:/job:400": "/job 400", "f:/job:711": "/job 711",
		"f:/job:0030": "/job 30", "f:/log-12:30:0644": "/log-12:30 644", "f:/12:30/": "/12:30/ 0", "f:/12:30/log": "/12:30/log 0",
	} {
		s, err := Parse(value)
		if got := fmt.Sprintf("%s %o", s.Dst, uint32(s.Mode)); got != want {
			t.Errorf("%s: got %s, %v, want %s", value, got, err, want)
		}
		if again, err := Parse(s.String()); again != s {
			t.Errorf("%s: got %v, %v from %s", value, again, err, s)
		}
	}
	for _, name := range []string{"/log-12:30", "/12:30:45", "/a:1", "/a:007", "/host:443", "/a:123", "/a:2024", "/a:ro", "/a:"} {
		if _, err := Parse("f:" + name); err == nil || !strings.Contains(err.Error(), "write "+name+":0644") {
			t.Errorf("%s: got %v, want a refusal with the right spelling", name, err)
		}
	}
}

// FuzzSplit: what is accepted has a source, an absolute destination and only permission bits.
func FuzzSplit(f *testing.F) {
	f.Add("a:b:/c:0644")
	f.Add(`C:\src:/src/`)
	f.Fuzz(func(t *testing.T, value string) {
		src, dst, mode, err := split(value, false)
		if err == nil && (src == "" || !path.IsAbs(dst) || mode != mode.Perm() || !strings.HasPrefix(value, src+":"+dst)) {
			t.Errorf("%q: got %q, %q and %o", value, src, dst, mode)
		}
	})
}

func TestPathsOfWindows(t *testing.T) {
	for value, want := range map[string]string{
		`C:\data\in.txt:/in`: `C:\data\in.txt /in 0`, `C:/data:/in/:644`: `C:/data /in/ 644`, `\\host\share\a:/a`: `\\host\share\a /a 0`,
		`C:\:/c`: `C:\ /c 0`, `.\c:/c`: `.\c /c 0`, `.:/src`: `. /src 0`, `C:/data`: "is a drive", `C:\data`: "want SRC:DST", `C:\data:\in`: "absolute DST",
	} {
		src, dst, mode, err := split(value, true)
		if got := fmt.Sprintf("%s %s %o", src, dst, uint32(mode)); err == nil && got != want || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %s, %v, want %s", value, got, err, want)
		}
	}
	if src, _, _, err := split("C:/data", false); src != "C" || err != nil {
		t.Errorf("elsewhere: got %q, %v, want the file C", src, err)
	}
}

func TestFilesFromWindowsAreExecutableAndNotWritableByOthers(t *testing.T) {
	for local, want := range map[os.FileMode]os.FileMode{0o666: 0o755, 0o444: 0o555, os.ModeDir | 0o777: 0o755, os.ModeDir | 0o555: 0o755} {
		if got := permissions(local, true); got != want {
			t.Errorf("%v: got %v, want %v", local, got, want)
		}
	}
}
