package extract_test

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"ecs/cmd/ecsctl/internal/extract"
	"ecs/test/cases"
)

// tarOf returns a tar in which the content of each file is "theirs".
func tarOf(t testing.TB, headers ...tar.Header) []byte {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, h := range headers {
		content := ""
		if h.Typeflag == tar.TypeReg {
			content = "theirs"
		}
		h.Size = int64(len(content))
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
	return b.Bytes()
}

// home is a directory with the destination, dest, and files that must not change.
type home struct {
	dir    string
	before map[string]string
}

func newHome(t *testing.T) home {
	t.Helper()
	h := home{dir: t.TempDir()}
	for _, err := range []error{os.Mkdir(h.dir+"/dest", 0o755), os.Mkdir(h.dir+"/a", 0o755), os.WriteFile(h.dir+"/a/a", []byte("mine"), 0o644),
		os.WriteFile(h.dir+"/b", []byte("mine"), 0o644)} {
		if err != nil {
			t.Fatal(err)
		}
	}
	h.before = h.outside(t)
	return h
}

// outside describes everything that is not in the destination, and the destination's own mode.
func (h home) outside(t *testing.T) map[string]string {
	t.Helper()
	found := make(map[string]string)
	err := filepath.Walk(h.dir, func(name string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		if name == h.dir+"/dest" {
			found[name] = info.Mode().String()
			return filepath.SkipDir
		}
		content, _ := os.ReadFile(name)
		found[name] = fmt.Sprint(info.Mode(), info.ModTime(), string(content))
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// copy copies from a tar into the destination and checks that nothing outside has changed. The
// copy itself may fail.
func (h home) copy(t *testing.T, data []byte, from string, contentOnly bool) {
	t.Helper()
	_ = extract.CopyFrom(t, data, &extract.Target{From: from, To: h.dir + "/dest"}, contentOnly)
	_ = extract.CopyFrom(t, data, &extract.Target{From: from, Tar: io.Discard}, contentOnly)
	if after := h.outside(t); !maps.Equal(after, h.before) {
		t.Fatalf("outside of the destination: got %q, want %q", after, h.before)
	}
}

// links returns the links in the destination. It lets the test's user into every directory.
func (h home) links(t *testing.T) (names []string) {
	t.Helper()
	err := filepath.WalkDir(h.dir+"/dest", func(name string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && name != h.dir+"/dest" {
			err = os.Chmod(name, 0o700)
		}
		if err == nil && d.Type() == fs.ModeSymlink {
			names = append(names, name)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return names
}

// Several hostile tars are copied to one destination in turn. Few names are used, so that the links
// of one tar are in the way of the next.
func TestHostileTarsChangeNothingOutside(t *testing.T) {
	made := 0
	for seed := range uint64(150) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng, h := rand.New(rand.NewPCG(seed, 32)), newHome(t)
			if seed%2 == 0 {
				extract.HoldNothing(t)
			}
			pathOf := func(steps ...string) string {
				parts := make([]string, 1+rng.IntN(3))
				for i := range parts {
					parts[i] = steps[rng.IntN(len(steps))]
				}
				return strings.Join(parts, "/")
			}
			planted := seed%3 == 0 // the user's own links, which may lead anywhere
			if planted {
				if os.Symlink("../a", h.dir+"/dest/a") != nil || os.Symlink(h.dir+"/b", h.dir+"/dest/b") != nil || os.Symlink("..", h.dir+"/dest/out") != nil {
					t.Fatal("can't make the links")
				}
			}
			for range 4 {
				headers := []tar.Header{{Typeflag: tar.TypeDir, Name: "out", Mode: 0o777}}[:rng.IntN(2)]
				for range 1 + rng.IntN(8) {
					kinds := []byte{tar.TypeReg, tar.TypeDir, tar.TypeSymlink, tar.TypeSymlink, tar.TypeLink}
					e := tar.Header{Typeflag: kinds[rng.IntN(len(kinds))], Name: "out/" + pathOf("a", "b"), Mode: rng.Int64N(0o10000)}
					switch e.Typeflag {
					case tar.TypeSymlink:
						e.Linkname = []string{"", "", "/out/", h.dir + "/"}[rng.IntN(4)] + pathOf("a", "b", "..", "..", ".", "out")
					case tar.TypeLink:
						e.Linkname = "out/" + pathOf("a", "b")
					}
					headers = append(headers, e)
				}
				h.copy(t, tarOf(t, headers...), []string{"/", "/out", "/out", "/out/a"}[rng.IntN(4)], rng.IntN(2) == 0)
				for _, link := range h.links(t) {
					made++
					target, _ := os.Readlink(link)
					mine := planted && filepath.Dir(link) == h.dir+"/dest" && slices.Contains([]string{"../a", h.dir + "/b", ".."}, target)
					if real, err := filepath.EvalSymlinks(link); err == nil && !mine && !extract.Within(real, h.dir+"/dest") {
						t.Fatalf("the link %s leads to %s", link, real)
					}
				}
			}
		})
	}
	if made < 100 {
		t.Errorf("only %d links were seen, so the test shows little", made)
	}
}

// copyOut copies the content of /out from a tar with these entries.
func copyOut(t *testing.T, dest string, headers ...tar.Header) error {
	t.Helper()
	return extract.CopyFrom(t, tarOf(t, headers...), &extract.Target{From: "/out", To: dest}, true)
}

func TestTreesAreExtracted(t *testing.T) {
	cases.EachTree(t, func(t *testing.T, tree cases.Tree) {
		dest := t.TempDir()
		if err := extract.CopyFrom(t, tree.Tar(t).Bytes(), &extract.Target{From: "/tree", To: dest}, false); err != nil {
			t.Fatal(err)
		}
		tree.Check(t, dest)
	})
}

func TestDistantDatesBecomeWhatTarMakesOfThem(t *testing.T) {
	for _, year := range []int{1600, 1960, 2300, 9000} {
		date := time.Date(year, 1, 2, 3, 4, 5, 0, time.UTC)
		headers := []tar.Header{
			{Typeflag: tar.TypeDir, Name: "out/directory/", Mode: 0o755, ModTime: date},
			{Typeflag: tar.TypeReg, Name: "out/file", Mode: 0o644, ModTime: date},
			{Typeflag: tar.TypeSymlink, Name: "out/link", Linkname: "file", ModTime: date},
		}
		ours, theirs := t.TempDir(), cases.Unpack(t, bytes.NewBuffer(tarOf(t, headers...)))
		if err := copyOut(t, ours, headers...); err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"directory", "file", "link"} {
			got, err := os.Lstat(ours + "/" + name)
			want, wantErr := os.Lstat(theirs + "/out/" + name)
			if err := errors.Join(err, wantErr); err != nil {
				t.Fatal(err)
			}
			if !got.ModTime().Equal(want.ModTime()) {
				t.Errorf("a %s of %d is dated %v, want %v", name, year, got.ModTime(), want.ModTime())
			}
		}
	}
}

func TestNoLinkLeadsOutThroughALinkOfTheUser(t *testing.T) {
	for target, want := range map[string]error{"../data": extract.ErrLeadsOut, "/out/data/new": extract.ErrLeadsOut, "../sub/../file": nil} {
		h := newHome(t)
		if err := os.Symlink(h.dir+"/a", h.dir+"/dest/data"); err != nil {
			t.Fatal(err)
		}
		err := copyOut(t, h.dir+"/dest", tar.Header{Typeflag: tar.TypeDir, Name: "out/sub", Mode: 0o755}, tar.Header{Typeflag: tar.TypeSymlink, Name: "out/sub/logs", Linkname: target})
		if got, _ := os.Readlink(h.dir + "/dest/sub/logs"); !errors.Is(err, want) || (got == target) != (want == nil) {
			t.Errorf("%s: got %v and a link to %q, want %v", target, err, got, want)
		}
	}
}

func TestWhatIsThereKeepsWhatTheTarLacks(t *testing.T) {
	dest, then := t.TempDir(), time.Unix(1000, 900)
	t.Cleanup(func() { os.Chmod(dest, 0o700) })
	err := errors.Join(os.Mkdir(dest+"/shared", 0o775), os.Chmod(dest+"/shared", 0o775|fs.ModeSetgid), os.WriteFile(dest+"/same", []byte("theirs"), 0o600),
		os.WriteFile(dest+"/other", []byte("theirz"), 0o600), os.Chtimes(dest+"/same", then, then), os.Chtimes(dest+"/other", then, then), os.Chmod(dest, 0o500))
	err = errors.Join(err, copyOut(t, dest, tar.Header{Typeflag: tar.TypeDir, Name: "out", Mode: 0o500},
		tar.Header{Typeflag: tar.TypeDir, Name: "out/shared", Mode: 0o770, ModTime: then}, tar.Header{Typeflag: tar.TypeDir, Name: "out/tmp", Mode: 0o7777, ModTime: then},
		tar.Header{Typeflag: tar.TypeReg, Name: "out/same", Mode: 0o600, ModTime: then}, tar.Header{Typeflag: tar.TypeReg, Name: "out/other", Mode: 0o600, ModTime: then}))
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{".": "dr-x------ 0", "shared": "dgrwxrwx--- 0", "tmp": "dtrwxrwxrwx 0", "same": "-rw------- 900", "other": "-rw------- 0"} {
		if info, err := os.Stat(dest + "/" + name); err != nil || fmt.Sprint(info.Mode(), " ", info.ModTime().Nanosecond()) != want {
			t.Errorf("%s: got %v, %v, want %s", name, fs.FormatFileInfo(info), err, want)
		}
	}
}

// FuzzCopy copies an arbitrary tar and checks that nothing outside the destination has changed.
func FuzzCopy(f *testing.F) {
	f.Add(tarOf(f, tar.Header{Name: "out/", Typeflag: tar.TypeDir}, tar.Header{Name: "out/a", Typeflag: tar.TypeReg}), "")
	f.Add(tarOf(f, tar.Header{Name: "../a", Typeflag: tar.TypeReg}), "")
	f.Add(tarOf(f, tar.Header{Name: "out", Typeflag: tar.TypeSymlink, Linkname: ".."}, tar.Header{Name: "out/b", Typeflag: tar.TypeReg}), "out")
	f.Add(tarOf(f, tar.Header{Name: "a", Typeflag: tar.TypeReg}, tar.Header{Name: "b", Typeflag: tar.TypeLink, Linkname: "a"}), "b")
	f.Fuzz(func(t *testing.T, data []byte, from string) {
		h := newHome(t)
		if len(from)%4 > 1 {
			extract.HoldNothing(t)
		}
		h.copy(t, data, filepath.Join("/", from), len(from)%2 == 0)
		h.links(t) // so that the directory can be removed
	})
}
