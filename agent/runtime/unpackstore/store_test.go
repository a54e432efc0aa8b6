package unpackstore

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime"
	"ecs/agent/runtime/unpackstore/unpack"
	"ecs/test/fake/layers"
)

type bench struct {
	*Store
	t *testing.T
}

func open(t *testing.T, dir string) bench {
	if !unpack.Possible() {
		t.Skip("unpacking layers needs root")
	}
	b := bench{New(slog.New(slog.DiscardHandler)), t}
	b.check(b.Open(dir, true))
	return b
}

func (b bench) check(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func add(ctx context.Context, d *Draft, w Wanted, l layers.Layer) error {
	return d.Unpack(ctx, w, unpack.Source{DiffID: l.Digest, Copy: func(_ context.Context, to io.Writer) error { return l.Write(to) }}, &unpack.Budget{Bytes: 1 << 30})
}

// get finds or builds an image for owner. Each character of letters stands for one layer of the image. get checks that
// exactly the layers in wantDownloads had to be downloaded.
func (b bench) get(owner, repository, letters, wantDownloads string) Image {
	b.t.Helper()
	image, found := b.Find(repository+letters, owner, "")
	got := ""
	if !found {
		d, r := b.Begin(owner, repository), Record{Image: Image{Name: repository + letters}}
		defer d.Close()
		for letter := range strings.SplitSeq(letters, "") {
			w := Wanted{Content: letter}
			if repository == "" {
				w.Blob = owner + letter
			}
			if r.Layers = append(r.Layers, runtime.Layer{Content: letter}); !d.Take(w) {
				got += letter
				b.check(add(b.t.Context(), d, w, layers.File(letter, letter)))
			}
		}
		var err error
		image, err = d.Commit(b.t.Context(), r)
		b.check(err)
	}
	if got != wantDownloads {
		b.t.Errorf("%s has downloaded %q for %s%s, want %q", owner, got, repository, letters, wantDownloads)
	}
	return image
}

// tidy removes the images and layers that no new task can use. It then checks that the layers in want, and no others,
// remain on the disk. Each character of want stands for one layer.
func (b bench) tidy(want string) {
	b.t.Helper()
	for _, item := range b.List() {
		if item.Unusable {
			b.Remove(item.ID, false)
		}
	}
	files, _ := filepath.Glob(b.dir + "/*/?")
	for i := range files {
		files[i] = filepath.Base(files[i])
	}
	if slices.Sort(files); strings.Join(files, "") != want {
		b.t.Errorf("the disk has the layers %q, want %q", files, want)
	}
}

func TestALayerIsUsedOnlyByThoseWhoHaveProvedItsContent(t *testing.T) {
	b := open(t, t.TempDir())
	b.get("alice", "private/", "ab", "ab")
	b.get("alice", "", "abc", "c")
	b.get("alice", "bobs/", "a", "")
	b = open(t, b.dir)
	// The last argument of get lists the expected downloads. Bob has to download layer "a" from the repository bobs/,
	// although the node has a copy. That copy came from private/, which Bob may be unable to read. Alice's image from
	// bobs/ also lists "a", but she reused the copy without a download. So nothing proves that bobs/ really has the
	// layer.
	b.get("bob", "bobs/", "a", "a")
	b.get("bob", "", "bc", "bc")
	// Carol also has access to the repository private/, so she may reuse the layers that Alice downloaded from it.
	b.get("carol", "private/", "ab", "")
	b.get("carol", "", "b", "")
	b.get("dave", "private/", "ad", "d")
}

func TestLayersStayWhileAnythingUsesThem(t *testing.T) {
	b, pin := open(t, t.TempDir()), t.TempDir()+"/pin"
	first, second := b.get("alice", "", "aba", "ab"), b.get("alice", "", "ac", "c")
	b.check(b.Pin(first.ID, pin))
	b = open(t, b.dir)
	if err := b.Remove(first.ID, false); !errors.Is(err, runtime.ErrImageInUse) {
		t.Errorf("removing the image of a container: got %v", err)
	}
	b.check(errors.Join(os.Remove(pin), b.Remove(first.ID, false)))
	b.tidy("ac")
	b.ForgetBlob("alicec")
	b.check(b.Remove(second.ID, true))
	// Layer "a" stays, because its archive (blob) is still in the object store, and a newer version of the image may
	// need the layer. Remove keeps such layers if its last argument is true. Layer "c" is removed, because its blob is
	// gone.
	b.tidy("a")
	b.ForgetBlob("alicea")
	b.tidy("")
	if left, _ := os.ReadDir(b.dir); len(left) > 0 {
		t.Errorf("%v is left", left)
	}
}

func TestDamagedLayersAreReplacedBesideTheirContainers(t *testing.T) {
	b, pin := open(t, t.TempDir()), t.TempDir()+"/pin"
	image := b.get("alice", "r/", "ab", "ab")
	b.check(b.Pin(image.ID, pin))
	b.MarkDamaged(filepath.Join(b.dir, image.Layers[1].Dir))
	b = open(t, b.dir)
	b.get("alice", "r/", "ab", "b")
	b.tidy("abb")
	b.check(os.Remove(pin))
	b.tidy("ab")
	b.check(os.RemoveAll(b.dir))
	b.get("alice", "r/", "ab", "ab")
}

// smallDisk mounts a small ext4 file system. The function cutPower simulates a power cut: it discards all data that
// has not reached the device, and mounts the file system again.
func smallDisk(t *testing.T) (dir string, cutPower func()) {
	dir, file := open(t, t.TempDir()).dir, t.TempDir()+"/disk"
	sh := func(script string) {
		if said, err := exec.Command("sh", "-ec", script, "sh", file, dir).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", script, err, said)
		}
	}
	sh("truncate -s 16M $1; mkfs.ext4 -q $1; mount -o loop $1 $2")
	t.Cleanup(func() { sh("umount -l $2") })
	return dir, func() { sh("cp $1 $1.new; umount -l $2; mv $1.new $1; mount -o loop $1 $2") }
}

func TestAPowerCutLeavesOnlyWholeLayersInUse(t *testing.T) {
	dir, cutPower := smallDisk(t)
	b := open(t, dir+"/store")
	b.boot = "an earlier boot"
	b.get("alice", "r/", "a", "a")
	b.flush(t.Context())
	b.get("alice", "r/", "ab", "b")
	records, _ := filepath.Glob(b.dir + "/*.*")
	// Flush the records of the layers and images, but not the layers' content. This is the worst case for a power cut:
	// the new layer looks complete, but its content has not reached the disk.
	b.check(exec.Command("sync", records...).Run())
	cutPower()
	b = open(t, b.dir)
	for _, l := range b.get("alice", "r/", "ab", "b").Layers {
		if content, err := os.ReadFile(filepath.Join(b.dir, l.Dir, l.Content)); string(content) != l.Content {
			t.Errorf("the layer %s has %q, %v", l.Content, content, err)
		}
	}
	b.tidy("ab")
}

func TestAFullDiskLeavesNoLayer(t *testing.T) {
	dir, _ := smallDisk(t)
	b := open(t, dir+"/store")
	err := add(t.Context(), b.Begin("alice", "r/"), Wanted{Content: "a"}, layers.Of(layers.Tar("a", make([]byte, 20<<20))))
	if left, _ := os.ReadDir(b.dir); !errors.Is(err, unix.ENOSPC) || len(left) > 0 {
		t.Errorf("got %v, and %v is left", err, left)
	}
	b.get("alice", "r/", "a", "a")
}

func FuzzOpen(f *testing.F) {
	f.Add(`{"keys":["owner o a"]}`, `{"id":"i","name":"n","owner":"o","layers":[{"dir":"aaaaaaaaaa"}],"top":"aaaaaaaaaa"}`)
	f.Add(`{"keys":`, `{"top":".."}`)
	f.Fuzz(func(t *testing.T, layer, image string) {
		dir := t.TempDir() + "/store"
		os.MkdirAll(dir+"/aaaaaaaaaa", 0o700)
		os.WriteFile(dir+"/aaaaaaaaaa.layer", []byte(layer), 0o600)
		os.WriteFile(dir+"/aaaaaaaaaa.image", []byte(image), 0o600)
		b := open(t, dir)
		b.Find("n", "other", "")
		for _, item := range b.List() {
			b.Remove(item.ID, false)
		}
		if !exists(dir) {
			t.Error("a record has led to a removal outside of the store")
		}
	})
}
