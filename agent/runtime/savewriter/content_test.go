package savewriter

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"ecs/agent/runtime"
	"ecs/agent/runtime/unpackstore/unpack"
	"ecs/test/fake/layers"
)

// unpacked unpacks a layer that takes at most 64 MiB, and returns its directory.
func (b *box) unpacked(layer []byte) string {
	b.t.Helper()
	dir := b.t.TempDir()
	from := unpack.Source{Copy: func(_ context.Context, to io.Writer) error {
		_, err := to.Write(layer)
		return err
	}}
	_, err := unpack.Layer(b.t.Context(), dir, from, &unpack.Budget{Bytes: 64 << 20})
	b.check(err)
	return dir
}

func (b *box) topLayer() []byte { return b.tars[b.saved[len(b.saved)-1]] }

// rewritten turns unpacked layers back into one tar. The agent does the same when a save has to store the image from
// which a sandbox was started.
func (b *box) rewritten(dirs ...string) []byte {
	b.t.Helper()
	var layer bytes.Buffer
	b.check(Write(b.t.Context(), &layer, Source{Unpacked: dirs}))
	return layer.Bytes()
}

// extentsIn returns a description of each named file in dir. A description lists the file's size, its modification
// time, its number of hard links, and its extents, which are the byte ranges that hold data rather than holes.
func (b *box) extentsIn(dir string, names ...string) map[string]string {
	b.t.Helper()
	files := map[string]string{}
	for _, name := range names {
		f, err := os.Open(filepath.Join(dir, name))
		b.check(err)
		defer f.Close()
		var st unix.Stat_t
		b.check(unix.Fstat(int(f.Fd()), &st))
		text := fmt.Appendln(nil, st.Size, st.Mtim, st.Nlink)
		for at, err := f.Seek(0, unix.SEEK_DATA); err == nil; at, err = f.Seek(at, unix.SEEK_DATA) {
			first := make([]byte, 4)
			_, _ = f.ReadAt(first, at) // The error is ignored, because fewer than 4 bytes may be left in the file.
			text = fmt.Appendf(text, "%q from %d", first, at)
			at, err = f.Seek(at, unix.SEEK_HOLE)
			b.check(err)
			text = fmt.Appendln(text, " to", at)
		}
		files[name] = string(text)
	}
	return files
}

func TestHolesStayHolesAndCostNothing(t *testing.T) {
	b := newBox(t, "redirect_dir=on")
	b.check(sh(b.root, `truncate -s 1T all-hole at-end at-start; echo end >>at-end; ln at-end linked
		echo start | dd of=at-start conv=notrunc; head -c 100000 /dev/zero >zeros`))
	many, err := os.Create(b.root + "many")
	b.check(err)
	defer many.Close()
	for i := range int64(3000) {
		_, err = many.WriteAt(fmt.Append(nil, i), i<<24)
		b.check(err)
	}
	names := []string{"all-hole", "at-end", "at-start", "linked", "zeros", "many"}
	want := b.extentsIn(b.root, names...)
	// Flush one of the sparse files to the disk while the container's files are being saved. On ext4, the flush raises
	// the file's block count, because the list of its extents needs blocks too. The code under test must not conclude
	// that the file has changed.
	b.onFreeze = func() { b.check(sh(b.dir, "sync upper/many")) }

	if size := b.save(); size > 13<<20 || len(b.spool) > 13<<20 {
		t.Errorf("the layer has %d bytes and the spool %d, for 12 MiB of data", size, len(b.spool))
	}
	resumed := b.unpacked(b.topLayer())
	for _, dir := range []string{resumed, b.unpacked(b.rewritten(resumed))} {
		if diff := cmp.Diff(want, b.extentsIn(dir, names...)); diff != "" {
			t.Errorf("the files differ (-container +layer):\n%s", diff)
		}
	}
}

func TestSpaceThatWasReservedForAWholeFileIsKept(t *testing.T) {
	b := newBox(t, "redirect_dir=on")
	b.check(sh(b.root, "fallocate -l 1M reserved"))
	b.save()
	var st unix.Stat_t
	b.check(unix.Stat(b.unpacked(b.topLayer())+"/reserved", &st))
	if st.Blocks*statBlock < 1<<20 {
		t.Errorf("the file has only %d blocks", st.Blocks)
	}
}

func TestWritesToAMappingOfAHugeHoleAreSaved(t *testing.T) {
	b := newBox(t, "redirect_dir=on")
	f, err := os.Create(b.root + "mapped")
	b.check(err)
	defer f.Close()
	b.check(f.Truncate(1 << 40))
	page, err := unix.Mmap(int(f.Fd()), 1<<39, 1, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	b.check(err)
	defer unix.Munmap(page)
	for _, page[0] = range []byte("ab") {
		awaitTick()
		b.save()
		got := b.extentsIn(b.unpacked(b.topLayer()), "mapped")
		if diff := cmp.Diff(b.extentsIn(b.root, "mapped"), got); diff != "" {
			t.Errorf("the files differ (-container +layer):\n%s", diff)
		}
	}
	if size := b.save(); size > 0 {
		t.Errorf("a save without a change has written %d bytes", size)
	}
}

func TestOnlyDataCountsTowardsTheLimitOfAnImage(t *testing.T) {
	var size layerSize
	half := &entry{stat: unix.Stat_t{Size: 1 << 40, Blocks: 16 << 30 / statBlock}}
	if err := errors.Join(size.add(half, half.stat.Size), size.add(half, half.stat.Size)); err != nil {
		t.Fatal(err)
	}
	if err := size.add(new(entry), 0); !errors.Is(err, runtime.ErrTooLarge) {
		t.Errorf("got %v for an empty file beyond the limit", err)
	}
}

func (b *box) lease(name string) *os.File {
	b.t.Helper()
	f, err := os.OpenFile(b.root+name, os.O_RDWR, 0)
	b.check(err)
	b.t.Cleanup(func() { f.Close() })
	_, err = unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_WRLCK)
	b.check(err)
	return f
}

// hasLease reports whether f still holds its write lease (F_SETLEASE). It returns false as soon as Linux has asked the
// holder to release the lease.
func hasLease(f *os.File) bool {
	kind, _ := unix.FcntlInt(f.Fd(), unix.F_GETLEASE, 0)
	return kind == unix.F_WRLCK
}

func TestAFileWithAWriteLeaseIsSavedAndKeepsItsLease(t *testing.T) {
	b := newBox(t, "redirect_dir=on")
	b.check(sh(b.root, "echo text >a/leased"))
	f := b.lease("a/leased")
	b.save()
	content, err := os.ReadFile(b.unpacked(b.topLayer()) + "/a/leased")
	if string(content) != "text\n" || !hasLease(f) {
		t.Errorf("got %q and %v, and the lease is intact: %t", content, err, hasLease(f))
	}
}

func TestASaveWaitsForALeaseOutsideOfTheOverlay(t *testing.T) {
	b := newBox(t, "redirect_dir=on")
	b.noUpper = true
	f := b.lease("a/c")
	time.AfterFunc(4*leasePoll, func() { f.Close() })
	b.save()
	if content, err := os.ReadFile(b.unpacked(b.topLayer()) + "/a/c"); string(content) != "a\n" {
		t.Errorf("got %q and %v", content, err)
	}
}

func TestDistantTimesAreKept(t *testing.T) {
	b := newBox(t, "redirect_dir=on")
	b.check(sh(b.root, `for year in 1960 2400; do
		mkdir dir$year; ln -s a link$year; mkfifo pipe$year; touch file$year
		touch -h -d "$year-03-04 05:06:07.25" *$year
	done`))
	b.saveAndCompare()
}

func TestTheMetadataOfAUFSIsLeftOut(t *testing.T) {
	b := newBox(t, "redirect_dir=on")
	image := b.unpacked(layers.Entries(
		tar.Header{Name: ".wh..wh.aufs"},
		tar.Header{Name: ".wh..wh.orph/", Typeflag: tar.TypeDir},
		tar.Header{Name: ".wh..wh.plnk/", Typeflag: tar.TypeDir},
		tar.Header{Name: ".wh..wh.plnk/12.34"},
		tar.Header{Name: "linked", Typeflag: tar.TypeLink, Linkname: ".wh..wh.plnk/12.34"}))
	wantEntries(t, Source{Unpacked: []string{image}}, "linked")
	root, err := os.Open(image)
	b.check(err)
	defer root.Close()
	wantEntries(t, Source{Root: root}, "linked")

	// Let the container delete the image's directory ".wh..wh.plnk". This leaves a whiteout with that reserved name in
	// the overlay's upper directory, and the save must still succeed.
	b.check(sh(b.dir, "mkdir lower/.wh..wh.plnk; rmdir "+b.root+".wh..wh.plnk"))
	b.save()
}

func TestDeletingAReservedNameOfTheImageLetsTheSaveSucceed(t *testing.T) {
	b := newBox(t, "redirect_dir=on")
	b.check(sh(b.dir, "mkdir lower/a/.wh.x; touch "+b.root+"a/.wh.x/new"))
	_, err := b.files.Save(t.Context(), io.Discard, b.request())
	if !errors.Is(err, runtime.ErrCannotSave) {
		t.Fatalf("got %v", err)
	}
	b.check(sh(b.root, "rm -r a/.wh.x"))
	b.save()
}

func TestHardLinksToSymbolicLinksAndPipesAreWrittenAsLinks(t *testing.T) {
	b := newBox(t, "redirect_dir=on")
	b.check(sh(b.root, `echo >target; chmod 600 target; ln -s target link; ln -P link link2
		mkfifo pipe; ln pipe pipe2`))
	from, err := b.files.Open(t.Context())
	b.check(err)
	defer from.Close()
	var layer bytes.Buffer
	items := []item{{path: "target"}, {path: "link"}, {path: "link2", linkTo: "link"},
		{path: "pipe"}, {path: "pipe2", linkTo: "pipe"}}
	b.check(newCopier(nil).writeLayer(t.Context(), &layer, from, items))
	b.check(sh(b.unpacked(layer.Bytes()), `test "$(stat -c %h link pipe | xargs) $(stat -c %a target)" = "2 2 600"`))
}
