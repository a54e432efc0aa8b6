package savewriter

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"ecs/test/harness/scale"
)

// mutate makes one random change to the files. It uses few names, so that changes often affect the same file. Many
// changes fail, which does not matter.
func (b *box) mutate(r *rand.Rand) {
	pick := func() (name string) {
		for range 1 + r.IntN(3) {
			name = path.Join(name, []string{"a", "a", "b", "b", "c", "d", "a.b"}[r.IntN(7)])
		}
		return b.root + name
	}
	name, value := pick(), []byte{byte(r.Uint32())}
	write := func(at int64) error {
		f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|unix.O_NONBLOCK, 0o644)
		if err == nil {
			defer f.Close()
			_, err = f.WriteAt(value, at)
		}
		return err
	}
	remove := func() error {
		// Return early if name does not exist. Otherwise RemoveAll would open the parent directory, and would block if
		// that is really a named pipe.
		if _, err := os.Lstat(name); err != nil {
			return err
		}
		return os.RemoveAll(name)
	}
	changes := []func() error{
		func() error { return write(r.Int64N(5000)) },
		func() error { return write(smallCopyBytes * (r.Int64N(4) / 3)) },
		func() error { _ = write(0); return os.Chtimes(name, time.Unix(1, 0), time.Unix(1, 0)) },
		func() error { return os.MkdirAll(name, 0o750) },
		remove,
		func() error { _ = remove(); return os.MkdirAll(name+"/a", 0o755) },
		func() error { return unix.Rename(name, pick()) },
		func() error { return unix.Renameat2(0, name, 0, pick(), unix.RENAME_EXCHANGE) },
		func() error { return os.Link(name, pick()) },
		func() error { _ = write(0); return os.Link(name, pick()) },
		func() error { return os.Symlink("c", name) },
		func() error { return unix.Mkfifo(name, 0o600) },
		func() error { return unix.Chmod(name, r.Uint32N(0o10000)) },
		func() error { return os.Lchown(name, r.IntN(3), 0) },
		func() error { return unix.Lsetxattr(name, "user.a", value, 0) },
		func() error { return unix.Lremovexattr(name, "user.a") },
	}
	_ = changes[r.IntN(len(changes))]()
}

func TestEverySaveHasTheFilesOfItsFreeze(t *testing.T) {
	for seed := range scale.Of(6, 300) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(uint64(seed), 0))
			options := []string{"redirect_dir=on,index=on", "redirect_dir=on,metacopy=on", "redirect_dir=off",
				"userxattr", "redirect_dir=on", "redirect_dir=on,index=on"}
			b := newBox(t, options[seed%len(options)])
			b.noUpper = seed%5 == 4
			b.put("ballast", 200_000)
			for i := range 20 {
				// Each round saves a layer. Add a file that later rounds never change, so that the layer stays needed
				// and several layers build up. A layer whose files have all been replaced would be merged away by a
				// later save.
				b.put(fmt.Sprint("new", i), r.IntN(20_000))
				for range r.IntN(12) {
					b.mutate(r)
				}
				before := b.saved
				b.spoolCapacity, b.whileRunning = 1<<30, func() {}
				switch indexes, _ := filepath.Glob(b.dir + "/history/*"); r.IntN(10) {
				case 0:
					b.spoolCapacity = r.IntN(20_000)
				case 1:
					if len(indexes) > 0 {
						b.check(os.Truncate(indexes[r.IntN(len(indexes))], 100))
					}
				case 2, 3, 4, 5:
					b.whileRunning = func() { b.mutate(r) }
				}
				if b.saveAndCompare(); r.IntN(8) == 0 {
					// Forget the layer that was just saved. This simulates a control node that fails to record the new
					// image.
					b.saved = before
				}
			}
		})
	}
}

func TestHardLinksSurviveTheRenamingOfADirectory(t *testing.T) {
	b := newBox(t, "redirect_dir=on")
	b.put("ballast", 100_000)
	for _, script := range []string{"mkdir x; echo >x/f; ln x/f g; mv a moved", "mv x y", "rm -r moved"} {
		b.check(sh(b.root, script))
		b.saveAndCompare()
	}
}

func TestASaveWritesOnlyWhatHasChanged(t *testing.T) {
	b := newBox(t, "index=off")
	if !b.unchanged() {
		t.Error("a new container differs from its image")
	}
	b.put("a/large", 3*smallCopyBytes)
	if b.save(); b.copiedFrozen > 0 {
		t.Errorf("%d bytes were copied during the freeze", b.copiedFrozen)
	}
	if same, size := b.unchanged(), b.save(); !same || size > 0 {
		t.Errorf("without a change, Unchanged returns %t and the layer has %d bytes", same, size)
	}
	b.put("a/small", 10)
	if same, size := b.unchanged(), b.save(); same || size > 5000 {
		t.Errorf("after a small change, Unchanged returns %t and the layer has %d bytes", same, size)
	}
	if b.saved = append(b.saved, "unknown"); b.unchanged() {
		t.Error("the files equal those of a layer without an index")
	}
}

func TestQuietFilesAreNotListedDuringTheFreeze(t *testing.T) {
	b := newBox(t, "index=off")
	b.put("a/small", 10)
	open, listedFrozen := b.files.Open, false
	b.files.Open = func(ctx context.Context) (Source, error) { listedFrozen = b.frozen; return open(ctx) }
	if b.saveAndCompare(); listedFrozen {
		t.Error("the last listing was made during a freeze")
	}
}

func TestAFileThatExistsOnlyDuringTheFreezeIsSaved(t *testing.T) {
	for _, name := range []string{"f", "a/f", "b/a/f"} {
		b := newBox(t, "index=off")
		b.put("a/small", 10)
		freeze := b.files.Frozen
		b.files.Frozen = func(ctx context.Context, do func(context.Context) error) error {
			defer awaitTick()
			b.put(name, 1)
			return errors.Join(freeze(ctx, do), os.Remove(b.root+name))
		}
		b.saveAndCompare()
	}
}

func TestSavesComeToRest(t *testing.T) {
	b := newBox(t, "index=off")
	for i := range 40 {
		b.put(fmt.Sprint("a/", i%7), 10*i)
		if b.save(); !b.unchanged() {
			if b.save(); !b.unchanged() {
				t.Fatalf("after change %d, the same files would be saved again and again, in %d layers", i, len(b.saved))
			}
		}
	}
}

// Each case is a sequence of file changes that has broken the incremental snapshots of another program. The test saves
// the files after each shell script of a case.
func TestKnownTraps(t *testing.T) {
	for name, scripts := range map[string][]string{
		"a directory becomes a link (GoogleContainerTools/kaniko#2308)": {"mkdir -p x/y z; touch x/y/f a/a/f", "rm -r x a; ln -s z x; ln -s b a", "rm x a; mkdir -p x/y a/a"},
		"a deleted directory returns later (moby/buildkit#2614)":        {"mkdir -p x/y; touch x/y/f", "rm -r x b", "mkdir -p x/y b/a/b", "rm -r x b; mkdir -p x/y b/a"},
		"a directory is renamed (moby/buildkit#2490)":                   {"mv b moved", "mv moved/a b", "mv b moved/a; mv moved b"},
		"the size and mtime stay (restic/restic#2179)":                  {"echo 1 >f; touch -r c/c f", "echo 2 1<>f; touch -r c/c f"},
		"a link leads to an earlier layer (moby/moby#5632)":             {"echo 1 >f; ln f g", "ln f c/h", "rm f", "echo 2 >>g"},
		"a file has holes (moby/moby#5419)":                             {"truncate -s 3M f; echo 1 >>f", "truncate -s 5M f"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBox(t, "redirect_dir=on")
			b.put("ballast", 200_000)
			for _, script := range scripts {
				b.check(sh(b.root, script))
				b.saveAndCompare()
			}
		})
	}
}

// Saving a container's files freezes the container briefly. A write just before the freeze and a write just after it
// can give a file the same ctime (borgbackup/borg#3536). The next save must still notice the second write.
func TestWritesAroundAFreezeAreSaved(t *testing.T) {
	b := newBox(t, "index=off")
	b.put("ballast", 200_000)
	var count byte
	write := func() { count++; b.check(os.WriteFile(b.root+"f", []byte{count}, 0o644)) }
	for range 10 {
		b.whileRunning = write
		b.save()
		if b.whileRunning = func() {}; b.unchanged() {
			t.Fatal("the write after the freeze is not noticed")
		}
		b.saveAndCompare()
	}
}

func TestTheCopyOfAChangingFileIsGivenUp(t *testing.T) {
	const size = 8 * smallCopyBytes
	b := newBox(t, "index=off")
	b.put("log", size)
	b.whileRunning = func() {
		if len(b.spool) > 0 {
			b.check(os.Chtimes(b.root+"log", time.Now(), time.Now()))
		}
	}
	if b.saveAndCompare(); len(b.spool) > size+smallCopyBytes {
		t.Errorf("%d bytes were copied for a file of %d", len(b.spool), size)
	}
}

func TestMergesWaitForRoomInTheQuota(t *testing.T) {
	b := newBox(t, "index=off")
	b.put("kept", 400_000)
	b.put("deleted", 600_000)
	b.save()
	b.check(os.Remove(b.root + "deleted"))
	b.quota = 300_000
	for i := range 2 * maxLayers {
		b.put(fmt.Sprint(i), 1000)
		if size := b.save(); size > int(b.quota) || !b.unchanged() {
			t.Fatalf("save %d has %d bytes, and Unchanged then returns %t", i, size, b.unchanged())
		}
	}
	b.saveAndCompare()
	if b.quota = 500_000; b.unchanged() {
		t.Error("the deleted file stays in the store although the quota has room for a merge")
	}
	if b.saveAndCompare(); len(b.saved) != 1 {
		t.Errorf("got %d layers, want 1", len(b.saved))
	}
}

// A save inspects the files that programs have mapped into memory. Anonymous shared memory must not count as such a
// file. gVisor creates thousands of these mappings, and inspecting them all would slow down each save.
func TestSharedMemoryIsNoFile(t *testing.T) {
	page, err := unix.Mmap(-1, 0, 1, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_ANONYMOUS)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Munmap(page)
	if w := WritersAmong(t.Context(), []int{os.Getpid()}); w.Unknown || len(w.Mapped) > 0 {
		t.Errorf("got %+v", w)
	}
}

func TestWritesToAMappingAreSaved(t *testing.T) {
	t.Run("of a new file", func(t *testing.T) { newBox(t, "index=off").checkMapping("db") })
	t.Run("of a file of the image", func(t *testing.T) { newBox(t, "index=off").checkMapping("c/c") })
}

func (b *box) checkMapping(name string) {
	t := b.t
	b.put(name, 2*smallCopyBytes)
	f, err := os.OpenFile(b.root+name, os.O_RDWR, 0)
	b.check(err)
	page, err := unix.Mmap(int(f.Fd()), 0, 1, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	b.check(err)
	f.Close()
	page[0]++
	if b.saveAndCompare(); !b.unchanged() {
		t.Error("a mapping alone counts as a change")
	}
	if page[0]++; b.unchanged() {
		t.Error("a write to a dirty page is not noticed")
	}
	b.saveAndCompare()
	page[0]++
	steps := 0
	b.whileRunning = func() {
		// Change the file while the save copies it, which is at the third call of this function. The first call comes
		// just before the save briefly freezes the container, and the second just after the freeze.
		if steps++; steps == 3 {
			page[0]++
			b.check(unix.Munmap(page))
		}
	}
	b.saveAndCompare()
}

func TestRecentFilesAreNotTrusted(t *testing.T) {
	now := time.Now().Truncate(time.Second).Add(time.Millisecond)
	// A file that is one nanosecond old is not recent, but one that is a millisecond old is. The second file's ctime
	// falls exactly on a full second, so isRecent assumes that the file system rounds times down to whole seconds.
	for age, want := range map[time.Duration]bool{0: true, 1: false, time.Millisecond: true, -time.Hour: false} {
		if got := isRecent(&unix.Stat_t{Ctim: unix.NsecToTimespec(now.Add(-age).UnixNano())}, now); got != want {
			t.Errorf("a file of the age %s: got %t", age, got)
		}
	}
}

func TestTooManyFilesForAListingAreSaved(t *testing.T) {
	defer func(usual int) { maxListingMemory = usual }(maxListingMemory)
	b := newBox(t, "index=off")
	b.put("first", 10_000)
	b.save()
	maxListingMemory = 1
	for _, b.spoolCapacity = range []int{0, 1 << 30} {
		b.put(fmt.Sprint(b.spoolCapacity), 1)
		if b.saveAndCompare(); len(b.saved) != 1 {
			t.Errorf("got %d layers, want 1", len(b.saved))
		}
	}
}

func TestManySavesStoreAtMostTwiceTheFiles(t *testing.T) {
	// File sizes are based on this unit, in bytes. It is much larger than a tar header, so that headers don't distort
	// the comparison between the size of the layers and the size of the files. In real layers, compression makes the
	// headers negligible, but the layers in this test are uncompressed.
	const unit = 20_000
	for name, change := range map[string]func(i int) (file, size int){
		"adding":    func(i int) (int, int) { return i, unit },
		"rewriting": func(i int) (int, int) { return min(i, 1), 10 * unit },
		"appending": func(i int) (int, int) { return 0, unit + 500*i },
		"rotating":  func(i int) (int, int) { return i % 13, unit },
		"emptying":  func(i int) (int, int) { return min(i, 1+i%10), 5 * unit * (1 - i/10%2) },
	} {
		t.Run(name, func(t *testing.T) {
			b, sizes, changed, written := newBox(t, "index=off"), map[int]int{}, 0, 0
			for i := range scale.Of(40, 500) {
				file, size := change(i)
				b.put(fmt.Sprint(file), size)
				sizes[file], changed, written = size, changed+size, written+b.save()
				var own, stored int
				for _, size := range sizes {
					own += size
				}
				for _, digest := range b.saved {
					stored += len(b.tars[digest])
				}
				if stored > 2*own || written > 8*changed || len(b.files.History.names()) > maxLayers+1 {
					t.Fatalf("save %d: %d bytes are stored for %d, %d were written for %d, and there are %d indexes", i, stored, own, written, changed, len(b.files.History.names()))
				}
			}
		})
	}
}

func TestLayersAreMergedAtTheLimitsOfAnImage(t *testing.T) {
	u := layerUsage{dead: make([]int64, maxLayers), added: 1, onDisk: minEntrySize}
	for i := range maxLayers {
		u.live = append(u.live, 1<<(60-3*i))
	}
	if many, large := u.layersToKeep(minEntrySize), u.layersToKeep(minEntrySize-1); many != mergeThreshold-1 ||
		large != 0 {
		t.Errorf("%d of too many layers are kept, and %d of too large ones", many, large)
	}
}

func FuzzSharedMapping(f *testing.F) {
	f.Add([]byte("00400000-00452000 rw-s 00000000 08:02 173521 /db"))
	f.Fuzz(func(t *testing.T, line []byte) {
		if name, shared := sharedMapping(line); shared && strings.Trim(name, "0123456789abcdef") != "-" {
			t.Errorf("got the name %q", name)
		}
	})
}

func BenchmarkSaveOfOneAmongManyFiles(t *testing.B) {
	b := newBox(t, "index=off")
	for i := range 30_000 {
		b.check(os.MkdirAll(fmt.Sprint(b.root, i/100), 0o755))
		b.put(fmt.Sprint(i/100, "/", i), 0)
	}
	b.save()
	shortest := time.Hour
	b.files.Frozen = func(ctx context.Context, do func(context.Context) error) error {
		defer func(began time.Time) { shortest = min(shortest, time.Since(began)) }(time.Now())
		return do(ctx)
	}
	for t.Loop() {
		b.put("small", 10)
		b.save()
	}
	t.ReportMetric(shortest.Seconds()*1000, "ms-frozen")
}
