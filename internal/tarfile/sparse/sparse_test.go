package sparse

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// sample is a file. Each byte of its data is 'x'.
type sample struct {
	name   string
	length int64
	data   Map
}

func (s sample) content() []byte {
	content := make([]byte, s.length)
	for _, e := range s.data {
		copy(content[e.Offset:], strings.Repeat("x", int(e.Length)))
	}
	return content
}

func archiveOf(t testing.TB, files ...sample) []byte {
	var archive bytes.Buffer
	w := NewWriter(&archive)
	for _, f := range files {
		h := &tar.Header{Typeflag: tar.TypeReg, Name: f.name, Mode: 0o644, Size: f.length,
			PAXRecords: map[string]string{"SCHILY.xattr.user." + disguisedPrefix: disguisedPrefix}}
		headerErr := w.WriteFileHeader(h, f.data)
		_, err := io.WriteString(w, strings.Repeat("x", int(f.data.Bytes())))
		if err := errors.Join(headerErr, err); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return archive.Bytes()
}

func randomFiles(seed uint64) (files []sample) {
	r := rand.New(rand.NewPCG(seed, 0))
	for i := range 8 {
		f := sample{name: fmt.Sprint(strings.Repeat(disguisedPrefix, r.IntN(20)), i)}
		for range r.IntN(3) * r.IntN(100) {
			e := Extent{f.length + r.Int64N(2)*r.Int64N(9000), 1 + r.Int64N(700)}
			f.data = append(f.data, e)
			f.length = e.End()
		}
		f.length += r.Int64N(2) * r.Int64N(9000)
		files = append(files, f)
	}
	return files
}

// checkAgainstStandardReader checks that each file that a Reader accepts is the same for archive/tar, which Docker
// Engine and earlier releases use. It returns the contents of those files, and the Reader's error.
func checkAgainstStandardReader(t *testing.T, archive []byte) (contents [][]byte, _ error) {
	ours, standard := NewReader(bytes.NewReader(archive)), tar.NewReader(bytes.NewReader(archive))
	for {
		h, data, err := ours.Next()
		if err != nil || h.Size > 4<<20 {
			return contents, err
		}
		var content []byte
		if data != nil || h.Typeflag == tar.TypeReg {
			content = make([]byte, h.Size)
		}
		for _, e := range data {
			if _, err := io.ReadFull(ours, content[e.Offset:e.End()]); err != nil {
				return contents, err
			}
		}
		want, err := standard.Next()
		wantContent, readErr := io.ReadAll(standard)
		if err != nil || want.Name != h.Name || !bytes.Equal(content, wantContent) {
			t.Fatalf("archive/tar reads %q differently: %+v, %v, %v", h.Name, want, err, readErr)
		}
		contents = append(contents, content)
	}
}

func TestFilesAreTheSameForAllReaders(t *testing.T) {
	for seed := range uint64(30) {
		files := randomFiles(seed)
		contents, err := checkAgainstStandardReader(t, archiveOf(t, files...))
		same := func(f sample, content []byte) bool { return bytes.Equal(f.content(), content) }
		if err != io.EOF || !slices.EqualFunc(files, contents, same) {
			t.Fatalf("seed %d: the files differ (%v)", seed, err)
		}
	}
}

func TestGNUTarAgrees(t *testing.T) {
	dir, f := t.TempDir(), sample{"a", 1 << 20, Map{{8192, 4096}}}
	repack := exec.Command("sh", "-ec", "tar -x; tar -c --sparse --format=posix a")
	repack.Dir = dir
	repack.Stdin = bytes.NewReader(archiveOf(t, f))
	archive, err := repack.Output()
	if content, _ := os.ReadFile(dir + "/a"); err != nil || !bytes.Equal(content, f.content()) {
		t.Fatalf("tar has unpacked other content (%v)", err)
	}
	h, data, err := NewReader(bytes.NewReader(archive)).Next()
	if err != nil || h.Name != "a" || h.Size != f.length || !slices.Equal(data, f.data) {
		t.Errorf("got %+v, %v and %v from the archive of tar", h, data, err)
	}
}

func TestTheSmallestHolesAreFilledWhenThereAreTooMany(t *testing.T) {
	f := sample{name: "a", length: MaxLength}
	for i := range int64(MaxExtents) {
		at := MaxLength/2 + i<<20
		f.data = append(f.data, Extent{at, 1}, Extent{at + 2, 1})
	}
	f.data = f.data.Limited()
	r := NewReader(bytes.NewReader(archiveOf(t, f, sample{name: "b"})))
	_, data, err := r.Next()
	if err != nil || len(data) != MaxExtents || data.Bytes() != 3*MaxExtents {
		t.Fatalf("got %d extents with %d bytes, and %v", len(data), data.Bytes(), err)
	}
	if h, _, err := r.Next(); err != nil || h.Name != "b" {
		t.Errorf("got %v and %v after the file was skipped", h, err)
	}
}

func TestTinyExtentsCountWithTheirBlocks(t *testing.T) {
	for want, data := range map[int64]Map{
		0:        nil,
		5:        Whole(5),
		4096:     {{0, 1}, {4095, 1}},
		8192 + 1: {{1, 1}, {1 << 20, 1}, {1 << 30, 1}},
		8192 + 2: {{4095, 2}, {8193, 1}},
	} {
		if got := data.OnDisk(); got != want {
			t.Errorf("%v: got %d bytes, want %d", data, got, want)
		}
	}
}

func TestHostileMapsAreRefused(t *testing.T) {
	good := archiveOf(t, sample{"a", 90_000, Map{{1000, 100}, {5000, 100}}})
	with := func(old, changed string) []byte { return bytes.Replace(good, []byte(old), []byte(changed), 1) }
	for name, archive := range map[string][]byte{
		"more data than the entry": with("1000\n100\n", "1000\n900\n"),
		"less data than the entry": with("1000\n100\n", "1000\n010\n"),
		"overlapping":              with("5000\n", "1050\n"),
		"negative":                 with("1000\n", "-100\n"),
		"beyond the end":           with("realsize=90000", "realsize=00009"),
		"too few numbers":          with("3\n1000", "9\n1000"),
		"too long for ext4":        archiveOf(t, sample{name: "a", length: MaxLength + 1}),
	} {
		if _, _, err := NewReader(bytes.NewReader(archive)).Next(); err == nil || err == io.EOF {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func FuzzReader(f *testing.F) {
	f.Add(archiveOf(f, sample{"a", 9000, Map{{1000, 100}, {5000, 100}}}, sample{"b", 3, Whole(3)}))
	f.Fuzz(func(t *testing.T, archive []byte) { _, _ = checkAgainstStandardReader(t, archive) })
}
