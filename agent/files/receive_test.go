package files_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"

	"ecs/agent/disk/disktest"
	"ecs/agent/files"
)

func tarOf(t testing.TB, headers ...tar.Header) []byte {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, h := range headers {
		if err := w.WriteHeader(&h); err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(w, strings.Repeat("x", int(h.Size))); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func file(name string, size int64) tar.Header {
	return tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: 0o644, Size: size}
}

func TestWhatArrivesIsStored(t *testing.T) {
	dir := t.TempDir()
	sent := tarOf(t, tar.Header{Typeflag: tar.TypeDir, Name: "./"}, file("src/a", 700_000), tar.Header{Typeflag: tar.TypeLink, Name: "b", Linkname: "src/a"},
		tar.Header{Typeflag: tar.TypeSymlink, Name: "c", Linkname: "../../etc/passwd"})
	received, err := files.Receive(t.Context(), dir, iotest.HalfReader(bytes.NewReader(append(sent, make([]byte, 9000)...))),
		files.Limits{Bytes: 1 << 20, Entries: 4}, files.Space{})
	if err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(received.Path); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("got %d bytes, %v, want the %d that were sent", len(got), err, len(sent))
	}
}

func compressed(t testing.TB, plain []byte) []byte {
	t.Helper()
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	if _, err := w.Write(plain); errors.Join(err, w.Close()) != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func TestACompressedTarIsStoredPlain(t *testing.T) {
	plain := tarOf(t, file("src/a", 700_000))
	received, err := files.Receive(t.Context(), t.TempDir(), iotest.OneByteReader(bytes.NewReader(compressed(t, plain))),
		files.InputLimits(), files.Space{})
	if err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(received.Path); err != nil || !bytes.Equal(got, plain) {
		t.Errorf("got %d bytes, %v, want the %d of the plain tar", len(got), err, len(plain))
	}
}

func TestRefusedTars(t *testing.T) {
	broken := errors.New("broken")
	good := tarOf(t, file("a", 5000), file("b", 5000))
	packed := compressed(t, good)
	named := func(name string) io.Reader {
		return bytes.NewReader(tarOf(t, tar.Header{Typeflag: tar.TypeReg, Name: "a", PAXRecords: map[string]string{"ECS.name": name}}))
	}
	for name, c := range map[string]struct {
		from io.Reader
		want string
	}{
		"no tar":                  {strings.NewReader(strings.Repeat("no tar ", 200)), "not a complete tar"},
		"nothing":                 {strings.NewReader(""), "empty"},
		"part of a file":          {bytes.NewReader(good[:3000]), "not a complete tar"},
		"too long":                {bytes.NewReader(append(good, make([]byte, 20_000)...)), "too big"},
		"a large file":            {bytes.NewReader(tarOf(t, file("a", 30_000))), "too big"},
		"too many":                {bytes.NewReader(tarOf(t, file("a", 0), file("b", 0), file("c", 0))), "more than 2"},
		"a device":                {bytes.NewReader(tarOf(t, tar.Header{Typeflag: tar.TypeChar, Name: "null"})), "neither a file"},
		"outside":                 {bytes.NewReader(tarOf(t, file("a/../../b", 1))), `".."`},
		"a link to outside":       {bytes.NewReader(tarOf(t, tar.Header{Typeflag: tar.TypeLink, Name: "l", Linkname: "../b"})), `".."`},
		"the root":                {bytes.NewReader(tarOf(t, file("./.", 0))), "not the name"},
		"init's directory":        {bytes.NewReader(tarOf(t, file("./.ecs//init", 1))), "/.ecs"},
		"the kernel's":            {bytes.NewReader(tarOf(t, tar.Header{Typeflag: tar.TypeDir, Name: "/proc/"})), "/proc"},
		"a name that goes up":     {named(".."), "ECS.name"},
		"a name with a directory": {named("../.ecs/x"), "ECS.name"},
		"gzip without its end":    {bytes.NewReader(packed[:len(packed)-3]), "not a complete gzip"},
		"too long after gzip":     {bytes.NewReader(compressed(t, append(good, make([]byte, 1<<20)...))), "too big"},
		"broken inside gzip":      {io.MultiReader(bytes.NewReader(packed[:40]), iotest.ErrReader(broken)), "broken"},
		"broken at once":          {iotest.ErrReader(broken), "broken"},
		"a broken source":         {io.MultiReader(bytes.NewReader(good[:3000]), iotest.ErrReader(broken)), "broken"},
		"at a file's end":         {io.MultiReader(bytes.NewReader(good[:512+5120]), iotest.ErrReader(broken)), "broken"},
	} {
		dir := t.TempDir()
		_, err := files.Receive(t.Context(), dir, c.from, files.Limits{Bytes: 25_000, Entries: 2}, files.Space{})
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %s", name, err, c.want)
		}
		if fault := new(files.Refused); errors.As(err, &fault) == errors.Is(err, broken) {
			t.Errorf("%s: got %#v, want a *Refused unless the source broke", name, err)
		}
		if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
			t.Errorf("%s: left %v, %v", name, left, err)
		}
	}
}

// FuzzReceive checks that every accepted tar can be read to its end, and that no name in it contains "..".
func FuzzReceive(f *testing.F) {
	f.Add(tarOf(f, file("a/b", 600), tar.Header{Typeflag: tar.TypeDir, Name: "d/"}, tar.Header{Typeflag: tar.TypeLink, Name: "l", Linkname: "a/b"}))
	f.Add(tarOf(f, file(strings.Repeat("n/", 200)+"f", 1)))
	f.Add(compressed(f, tarOf(f, file("a", 600))))
	f.Fuzz(func(t *testing.T, b []byte) {
		l := files.Limits{Bytes: 50_000, Entries: 20}
		received, err := files.Receive(t.Context(), t.TempDir(), bytes.NewReader(b), l, files.Space{})
		if err != nil {
			return
		}
		stored, err := os.ReadFile(received.Path)
		if err != nil || int64(len(stored)) > l.Bytes {
			t.Fatalf("got %d bytes, %v", len(stored), err)
		}
		for in := tar.NewReader(bytes.NewReader(stored)); ; {
			h, err := in.Next()
			if errors.Is(err, io.EOF) {
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			if strings.Contains("/"+h.Name+"/", "/../") {
				t.Errorf("got %q", h.Name)
			}
		}
	})
}

// The disk has space for the unpacked files of only one tar. That space must stay reserved until the tar is removed.
func TestTheSpaceForUnpackingStaysReserved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		space := files.Space{Disk: disktest.Start(t, func() int64 { return 1<<30 + 15<<20 })}
		sent, dir := tarOf(t, file("large", 10<<20)), t.TempDir()
		receive := func() (files.Tar, error) {
			return files.Receive(t.Context(), dir, bytes.NewReader(sent), files.InputLimits(), space)
		}
		first, err := receive()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := receive(); !errors.Is(err, files.ErrDiskFull) {
			t.Errorf("got %v beside the first tar, want ErrDiskFull", err)
		}
		if err := first.Remove(); err != nil {
			t.Fatal(err)
		}
		if _, err := receive(); err != nil {
			t.Errorf("got %v after the first tar was removed", err)
		}
	})
}
