package unpack

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/sys/unix"

	"ecs/internal/tarfile/sparse"
	"ecs/test/fake/layers"
)

func sourceOf(content []byte) Source {
	return Source{Copy: func(_ context.Context, to io.Writer) error { _, err := to.Write(content); return err }}
}

func newDir(t *testing.T) string {
	if !Possible() {
		t.Skip("unpacking layers needs root")
	}
	return t.TempDir()
}

// staysInside unpacks a layer into a directory, and checks that nothing outside that directory has changed. It also
// checks that the unpacked files stay within Budget.Bytes. The callback builds the layer's tar. It receives the path of
// the parent directory, so that the layer can try to overwrite the file "victim" there.
func staysInside(t *testing.T, layer func(outside string) []byte) {
	const limit = 256 << 10
	outside := newDir(t)
	dir, victim := outside+"/layer", outside+"/victim"
	if err := errors.Join(os.Mkdir(dir, 0o755), os.WriteFile(victim, []byte("mine"), 0o600)); err != nil {
		t.Fatal(err)
	}
	look := func() (all [2]unix.Stat_t) {
		unix.Lstat(outside, &all[0])
		unix.Lstat(victim, &all[1])
		return all
	}
	before := look()
	_, err := Layer(t.Context(), dir, sourceOf(layer(outside)), &Budget{Bytes: limit})
	if look() != before {
		t.Errorf("the layer has changed something outside of its directory (%v)", err)
	}
	sizes, total := map[uint64]int64{}, int64(0)
	filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode().IsRegular() {
			stat := info.Sys().(*syscall.Stat_t)
			sizes[stat.Ino] = min(stat.Size, stat.Blocks*512)
		}
		return nil
	})
	for _, size := range sizes {
		total += size
	}
	if total > limit {
		t.Errorf("the layer has written %d bytes (%v), and may write %d", total, err, limit)
	}
}

func TestNoLayerWritesOutsideItsDirectoryOrBeyondItsLimit(t *testing.T) {
	for seed := range uint64(300) {
		staysInside(t, func(outside string) []byte {
			random := rand.New(rand.NewPCG(seed, 0))
			pick := func(from ...string) string { return from[random.IntN(len(from))] }
			var entries []tar.Header
			for range 8 {
				h := tar.Header{Typeflag: pick("0", "0", "0", "1", "2", "2", "2", "5", "6")[0], Mode: 0o4777, Uid: 7,
					Name: pick("a", "b", "c", "a", "b", pick("a/", "b/", "a/../../", outside+"/")+pick("victim", "new", ".wh.victim", ".wh..wh..opq", ".wh..."))}
				if h.Linkname = pick("..", outside, outside+"/victim", "../victim", "a/victim", "b"); h.Typeflag == tar.TypeReg {
					h.Size = random.Int64N(200 << 10)
				}
				entries = append(entries, h)
			}
			return layers.Entries(entries...)
		})
	}
}

func FuzzLayer(f *testing.F) {
	f.Add(layers.RandomStack(1, 1)[0])
	f.Add(layers.File("a", "b").Gzip)
	f.Add(layers.Sparse("a", 1<<40, sparse.Whole(1)).Gzip)
	f.Fuzz(func(t *testing.T, layer []byte) { staysInside(t, func(string) []byte { return layer }) })
}

func TestFormatsAndRefusals(t *testing.T) {
	plain := layers.Tar("dir/file", bytes.Repeat([]byte("content"), 100_000))
	good := layers.Of(plain)
	withZstd := func(window int) []byte {
		var packed bytes.Buffer
		w, _ := zstd.NewWriter(&packed, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(window))
		w.Write(plain)
		w.Close()
		return packed.Bytes()
	}
	var empty, deep []tar.Header
	var scattered sparse.Map
	for i := range 300 {
		name := strconv.Itoa(i)
		scattered = append(scattered, sparse.Extent{Offset: int64(i) << 20, Length: 1})
		empty = append(empty, tar.Header{Name: name})
		deep = append(deep, tar.Header{Typeflag: tar.TypeSymlink, Name: name, Linkname: strings.Repeat("d"+name+"/", 100)}, tar.Header{Name: name + "/f"})
	}
	for name, tt := range map[string]struct {
		layer []byte
		want  error
	}{
		"plain":                    {plain, nil},
		"gzip":                     {good.Gzip, nil},
		"gzip in two members":      {slices.Concat(layers.Of(plain[:999]).Gzip, layers.Of(plain[999:]).Gzip), nil},
		"zstd":                     {withZstd(8 << 20), nil},
		"zstd --long":              {withZstd(maxWindow), nil},
		"zstd with a huge window":  {withZstd(2 * maxWindow), ErrInvalid},
		"cut off":                  {good.Gzip[:len(good.Gzip)-4], ErrInvalid},
		"other content":            {layers.File("dir/file", "other").Gzip, ErrInvalid},
		"a huge attribute":         {layers.Entries(tar.Header{Name: "a", PAXRecords: map[string]string{"SCHILY.xattr.user.a": strings.Repeat("x", 9000)}}), ErrInvalid},
		"nothing":                  {nil, ErrInvalid},
		"endless padding":          {layers.Of(make([]byte, 2<<20)).Gzip, ErrTooLarge},
		"bytes in many blocks":     {layers.Sparse("a", 1<<30, scattered).Gzip, ErrTooLarge},
		"empty files":              {layers.Entries(empty...), ErrTooLarge},
		"directories behind links": {layers.Entries(deep[:10]...), ErrTooLarge},
	} {
		dir, from := newDir(t), sourceOf(tt.layer)
		from.DiffID = good.Digest
		_, err := Layer(t.Context(), dir, from, &Budget{Bytes: 1 << 20})
		if content, _ := os.ReadFile(dir + "/dir/file"); !errors.Is(err, tt.want) || err == nil && len(content) != 700_000 {
			t.Errorf("%s: got %d bytes and %v, want %v", name, len(content), err, tt.want)
		}
	}
	from := sourceOf(good.Gzip)
	from.Digest = good.Digest
	if _, err := Layer(t.Context(), newDir(t), from, &Budget{Bytes: 1 << 20}); !errors.Is(err, ErrInvalid) {
		t.Errorf("with a wrong digest of the compressed bytes: got %v", err)
	}
}

func TestALayerCannotSetTheMarksOfOverlayfs(t *testing.T) {
	const mark = "trusted.overlay.redirect"
	dir, layer := newDir(t), layers.Entries(tar.Header{Typeflag: tar.TypeDir, Name: "d", PAXRecords: map[string]string{"SCHILY.xattr." + mark: "/etc"}})
	_, err := Layer(t.Context(), dir, sourceOf(layer), &Budget{Bytes: 1 << 20})
	if _, missing := unix.Getxattr(dir+"/d", mark, nil); err != nil || missing != unix.ENODATA {
		t.Errorf("got %v and %v, want a directory without the attribute", err, missing)
	}
}

func TestManyEntriesNeedLittleMemoryAndKeepTheirTimes(t *testing.T) {
	const count = 400
	dir, made := newDir(t), time.Unix(1e9, 5)
	var memory runtime.MemStats
	_, err := Layer(t.Context(), dir, Source{Copy: func(_ context.Context, to io.Writer) error {
		w, large := tar.NewWriter(to), map[string]string{"comment": strings.Repeat("x", 300<<10)}
		w.WriteHeader(&tar.Header{Format: tar.FormatPAX, Typeflag: tar.TypeDir, Name: "top", ModTime: made})
		for i := range count {
			w.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: fmt.Sprint("top/dir", i), PAXRecords: large})
			w.WriteHeader(&tar.Header{Name: fmt.Sprint("top/file", i), Size: 3, PAXRecords: map[string]string{"comment": large["comment"][:1+i*700]}})
			w.Write([]byte("abc"))
		}
		// The unpacker is still running, and memory that it allocates during a garbage collection survives that
		// collection. Several collections are therefore needed before the heap is measured.
		for range 3 {
			runtime.GC()
		}
		runtime.ReadMemStats(&memory)
		return w.Close()
	}}, &Budget{Bytes: 1 << 30})
	entries, _ := os.ReadDir(dir + "/top")
	if err != nil || len(entries) != 2*count || memory.HeapAlloc > 60<<20 {
		t.Fatalf("got %d entries with %d MiB of memory, and %v", len(entries), memory.HeapAlloc>>20, err)
	}
	if top, _ := os.Stat(dir + "/top"); !top.ModTime().Equal(made) {
		t.Errorf("the directory has the time %v, want %v", top.ModTime(), made)
	}
}

func TestANodeWithoutXzDoesNotBlameTheImage(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	from := Source{Copy: func(_ context.Context, to io.Writer) error {
		_, err := io.WriteString(to, "\xfd7zXZ\x00 and so on")
		return err
	}}
	if err := Verify(t.Context(), from, io.Discard, &Budget{Bytes: 1 << 20}); !errors.Is(err, errNoXz) || errors.Is(err, ErrInvalid) {
		t.Errorf("got %v, want a fault of the node", err)
	}
}
