package extract

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
)

// HoldNothing makes every tar count as large.
func HoldNothing(t *testing.T) {
	before := inMemory
	inMemory = 0
	t.Cleanup(func() { inMemory = before })
}

func sourceOf(data []byte, reads *int, end error) Source {
	return Source{Dir: "/", Outputs: []string{"/out"}, Size: int64(len(data)), Write: func(_ context.Context, w io.Writer) error {
		*reads++
		_, err := w.Write(data)
		return errors.Join(err, end)
	}}
}

// CopyFrom copies from a tar of /out.
func CopyFrom(t *testing.T, data []byte, target *Target, contentOnly bool) error {
	return copyFrom(t, sourceOf(data, new(int), nil), target, contentOnly)
}

func copyFrom(t *testing.T, source Source, target *Target, contentOnly bool) error {
	a, err := Receive(t.Context(), source, target)
	if err != nil {
		return err
	}
	defer a.Close()
	found, err := a.Select(target.From)
	if err != nil {
		return err
	}
	return found.CopyTo(t.Context(), target, contentOnly)
}

// sample returns a tar in which each file has its own name 20,000 times.
func sample(t *testing.T, more ...tar.Header) []byte {
	var data bytes.Buffer
	w := tar.NewWriter(&data)
	for _, h := range append([]tar.Header{
		{Name: "out/other"}, {Name: "out/d/", Typeflag: tar.TypeDir}, {Name: "out/d/a"}, {Name: "out/d/b", Typeflag: tar.TypeLink, Linkname: "out/d/a"},
		{Name: "out/l", Typeflag: tar.TypeSymlink, Linkname: "d"},
		{Name: "out/e/x", Typeflag: tar.TypeLink, Linkname: "out/other"}, {Name: "out/e/y", Typeflag: tar.TypeLink, Linkname: "out/other"},
	}, more...) {
		content := ""
		if h.Mode = 0o755; h.Typeflag == 0 {
			content = strings.Repeat(h.Name, 20_000)
		}
		h.Size = int64(len(content))
		if err := w.WriteHeader(&h); err != nil {
			t.Fatal(err)
		}
		io.WriteString(w, content)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return data.Bytes()
}

// filesIn lists the files below a directory with their sizes.
func filesIn(t *testing.T, dir string) (found []string) {
	filepath.Walk(dir, func(name string, info os.FileInfo, err error) error {
		if err != nil {
			t.Fatal(err)
		}
		if !info.IsDir() || strings.HasPrefix(info.Name(), temporaryPrefix) {
			found = append(found, fmt.Sprint(strings.TrimPrefix(name, dir+"/"), " ", info.Size()))
		}
		return nil
	})
	return found
}

func TestLargeFilesArriveLikeSmallOnes(t *testing.T) {
	for from, reads := range map[string]int{"/": 1, "/out": 1, "/out/d": 1, "/out/d/a": 1, "/out/l": 2, "/out/l/a": 2, "/out/e": 2, "/out/e/x": 2} {
		var files [][]string
		var tars []string
		for _, large := range []bool{false, true} {
			t.Run(fmt.Sprint(from, large), func(t *testing.T) {
				want, dir := 1, t.TempDir()
				if large {
					HoldNothing(t)
					want = reads
				}
				var stdout strings.Builder
				for _, target := range []*Target{{From: from, To: dir + "/new/dest"}, {From: from, Tar: &stdout}} {
					got := 0
					if err := copyFrom(t, sourceOf(sample(t), &got, nil), target, true); err != nil || got != want {
						t.Fatalf("got %v after %d downloads, want %d", err, got, want)
					}
				}
				files, tars = append(files, filesIn(t, dir)), append(tars, stdout.String())
			})
		}
		if len(files) != 2 || len(files[0]) == 0 || !slices.Equal(files[0], files[1]) || tars[0] != tars[1] {
			t.Errorf("%s: got the files %q, or different tars", from, files)
		}
	}
}

func TestADamagedTarLeavesNothingThatLooksWhole(t *testing.T) {
	HoldNothing(t)
	for name, source := range map[string]Source{
		"a wrong hash": sourceOf(sample(t), new(int), errors.New("damaged")),
		"a cut":        sourceOf(sample(t)[:200_000], new(int), io.EOF),
		"a bad name":   sourceOf(sample(t, tar.Header{Name: "../victim"}), new(int), nil),
	} {
		dir := t.TempDir()
		if err := os.WriteFile(dir+"/other", []byte("old"), 0o644); err != nil {
			t.Fatal(err)
		}
		var whole, part strings.Builder
		_, err := Receive(t.Context(), source, &Target{From: "/out", To: dir}, &Target{From: "/", Tar: &whole}, &Target{From: "/out", Tar: &part})
		if got := filesIn(t, dir); err == nil || !slices.Equal(got, []string{"other 3"}) {
			t.Errorf("%s: got %v and %q, want an error and only the old file", name, err, got)
		}
		for _, stream := range []string{whole.String(), part.String()} {
			if strings.Contains(stream, "victim") || strings.HasSuffix(stream, strings.Repeat("\x00", 1024)) {
				t.Errorf("%s: a stream has got too much", name)
			}
		}
	}
}

func TestALargeFileIsWrittenOnceAndNotHeldInMemory(t *testing.T) {
	HoldNothing(t)
	const size = 32 << 20
	dir := t.TempDir()
	source := Source{Dir: "/", Size: size, Write: func(_ context.Context, w io.Writer) error {
		out, block := tar.NewWriter(w), make([]byte, 1<<16)
		out.WriteHeader(&tar.Header{Name: "big", Size: size, Mode: 0o644})
		for range size / len(block) {
			out.Write(block)
		}
		return out.Close()
	}}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	target := &Target{From: "/big", To: dir + "/big"}
	a, err := Receive(t.Context(), source, target, &Target{From: "/big", To: os.DevNull})
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	runtime.ReadMemStats(&after)
	staged, err := os.Stat(target.stage.dir + "/0")
	found, _ := a.Select("/big")
	err = errors.Join(err, found.CopyTo(t.Context(), target, false))
	if final, _ := os.Stat(target.To); err != nil || !os.SameFile(staged, final) || after.TotalAlloc-before.TotalAlloc > size/4 {
		t.Errorf("got %v, %d bytes of memory, or a copy of the staged file", err, after.TotalAlloc-before.TotalAlloc)
	}
}

func TestStreamsWithTheSameReaderAreNotMixed(t *testing.T) {
	HoldNothing(t)
	data := sample(t, tar.Header{Name: "out/the-first-large-file"}, tar.Header{Name: "out/the-second-large-file"})
	var all bytes.Buffer
	targets := []*Target{{From: "/out/the-first-large-file", Tar: &all}, {From: "/out/the-second-large-file", Tar: &all}}
	a, err := Receive(t.Context(), sourceOf(data, new(int), nil), targets...)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	for _, target := range targets {
		found, err := a.Select(target.From)
		if err == nil {
			err = found.CopyTo(t.Context(), target, false)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, target := range targets {
		if !strings.Contains(all.String(), strings.Repeat(target.From[1:], 20_000)) {
			t.Errorf("the content of %s is not in one piece", target.From)
		}
	}
}
