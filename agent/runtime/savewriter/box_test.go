package savewriter

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"ecs/agent/runtime"
	"ecs/agent/runtime/mountinfo"
	"ecs/agent/runtime/overlaymount"
	"ecs/agent/runtime/unpackstore/unpack"
	"ecs/proto/api"
)

// box is a fake container. Its files are in an overlay, and its only process is the test. A box also stores the layers
// that its saves produce.
type box struct {
	t   testing.TB
	dir string
	// root is the path at which the container's files are visible. It ends with a slash.
	root  string
	files Container
	// saved lists the digests of the layers that the last save returned, the lowest first.
	saved []string
	tars  map[string][]byte // tars holds the content of each layer by its digest.
	// noUpper hides the overlay's upper directory (Source.Upper), so that a save has to store all files. This imitates
	// a container engine that does not keep a container's changes apart from its image.
	noUpper bool

	// spoolCapacity limits the spool, the temporary file to which a save copies files, in bytes.
	spoolCapacity int
	quota         int64 // quota is passed as runtime.SaveRequest.Quota.
	// whileRunning lets a test change files during a save, as the container's processes would. It is called repeatedly,
	// but never while the fake container is frozen (paused).
	whileRunning func()
	onFreeze     func()
	frozen       bool
	// spool holds the file data that the last save copied to temporary storage. copiedFrozen counts the bytes that were
	// copied while the fake container was frozen (paused).
	spool        []byte
	copiedFrozen int
}

const imageScript = `mkdir lower upper work root empty; cd lower; mkdir -p a/a a/b b/a/b c
	for d in a a/a b b/a/b c; do echo $d >$d/c; ln -s c $d/d; done; ln a/a/c b/b; ln c/c a/b/a; ln c/c b/a/a`

func newBox(t testing.TB, options string) *box {
	if !unpack.Possible() {
		t.Skip("needs root to mount an overlay")
	}
	b := &box{t: t, dir: t.TempDir(), tars: map[string][]byte{}, spoolCapacity: 1 << 31,
		whileRunning: func() {}, onFreeze: func() {}}
	b.check(sh(b.dir, imageScript))
	root := b.mount("lowerdir=lower,upperdir=upper,workdir=work,volatile," + options)
	t.Cleanup(func() { root.Close() })
	b.root = pathOf(root)
	b.files = Container{History: History(b.dir + "/history"),
		Running: func(ctx context.Context, do func(context.Context) error) error { return do(ctx) },
		Frozen: func(ctx context.Context, do func(context.Context) error) error {
			b.whileRunning()
			b.frozen = true
			b.onFreeze()
			defer func() { b.frozen = false; b.whileRunning() }()
			return do(ctx)
		},
		Open: func(ctx context.Context) (from Source, err error) {
			from = Source{UserXattr: options == "userxattr", Writers: WritersAmong(ctx, []int{os.Getpid()})}
			from.Links = ImageLinks{
				Layers:  []string{b.dir + "/lower"},
				Index:   overlaymount.IndexOf(mountinfo.Mount{Options: "workdir=work"}, b.dir),
				History: b.files.History,
			}
			if from.Root, err = os.Open(b.root); err == nil && !b.noUpper {
				from.Upper, err = os.Open(b.dir + "/upper")
			}
			return from, err
		}}
	return b
}

func pathOf(dir *os.File) string { return fmt.Sprintf("/proc/%d/fd/%d/", os.Getpid(), dir.Fd()) }

func (b *box) check(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *box) mount(options string) (root *os.File) {
	b.check(overlaymount.Isolated(func() (err error) {
		root, err = overlaymount.Layers{Base: b.dir}.Mount(b.dir+"/root", options)
		return err
	}))
	return root
}

func (b *box) put(name string, size int) {
	b.check(os.WriteFile(b.root+name, make([]byte, size), 0o644))
}

func (b *box) Write(p []byte) (int, error) {
	if len(b.spool)+len(p) > b.spoolCapacity {
		return 0, unix.ENOSPC
	}
	if b.spool = append(b.spool, p...); b.frozen {
		b.copiedFrozen += len(p)
	} else {
		b.whileRunning()
	}
	return len(p), nil
}

func (b *box) ReadAt(p []byte, at int64) (int, error) { return bytes.NewReader(b.spool).ReadAt(p, at) }

func (b *box) request() runtime.SaveRequest {
	q := runtime.SaveRequest{MaxGrowth: api.MaxImageBytes, Quota: b.quota, Spool: b}
	if b.saved != nil {
		q.Saved = append([]string{"base"}, b.saved...)
	}
	return q
}

func (b *box) unchanged() bool { return b.files.Unchanged(b.t.Context(), b.request()) }

// save saves the fake container's files as an image layer, and returns that layer's size in bytes.
func (b *box) save() int {
	b.t.Helper()
	var layer bytes.Buffer
	b.spool, b.copiedFrozen = nil, 0
	layers, err := b.files.Save(b.t.Context(), &layer, b.request())
	b.check(err)
	kept := layers
	if layer.Len() > 0 {
		kept, b.tars[layers[len(layers)-1]] = layers[:len(layers)-1], layer.Bytes()
	}
	if len(layers) > maxLayers || len(kept) > len(b.saved) || !slices.Equal(kept, b.saved[:len(kept)]) {
		b.t.Fatalf("got the layers %q after %q", layers, b.saved)
	}
	b.saved = layers
	return layer.Len()
}

// saveAndCompare saves the fake container's files, and checks that the saved layers hold the files as they were during
// the save's last freeze.
func (b *box) saveAndCompare() {
	b.t.Helper()
	var want map[string]string
	b.onFreeze = func() { want = b.tree(b.root) }
	b.save()
	dirs := []string{"lower"}
	if b.noUpper {
		dirs = []string{"empty"}
	}
	for i, digest := range b.saved {
		name := fmt.Sprint(i, "-", digest[7:20])
		if dirs = slices.Insert(dirs, 0, name); os.Mkdir(filepath.Join(b.dir, name), 0o755) != nil {
			continue // An earlier call has already unpacked this layer.
		}
		from := unpack.Source{DiffID: digest, Copy: func(_ context.Context, to io.Writer) error { _, err := to.Write(b.tars[digest]); return err }}
		_, err := unpack.Layer(b.t.Context(), filepath.Join(b.dir, name), from, &unpack.Budget{Bytes: api.MaxImageBytes})
		b.check(err)
	}
	root := b.mount("lowerdir=" + strings.Join(dirs, ":"))
	defer root.Close()
	if diff := cmp.Diff(want, b.tree(pathOf(root))); diff != "" {
		b.t.Fatalf("the files differ (-container +image of %d layers):\n%s", len(b.saved), diff)
	}
}

// tree returns a description of each file below root, by path. The description covers the content and the metadata that
// a save must preserve. The test fails if a name appears in a directory listing but lstat fails for it.
func (b *box) tree(root string) map[string]string {
	files, first := map[string]string{}, map[inode]string{}
	b.check(fs.WalkDir(os.DirFS(root), ".", func(name string, _ fs.DirEntry, err error) error {
		var e entry
		if err = errors.Join(err, unix.Lstat(root+name, &e.stat)); err != nil || name == "." || e.kind() == unix.S_IFSOCK {
			return err
		}
		target, _ := os.Readlink(root + name)
		attribute := make([]byte, 1)
		_, _ = unix.Lgetxattr(root+name, "user.a", attribute) // The error is ignored: most files lack this attribute.
		files[name] = fmt.Sprintf("%o %d %v %s %v", e.stat.Mode, e.stat.Uid, e.stat.Mtim, target, attribute)
		if !e.isRegular() {
			return nil
		}
		if first[e.inode()] == "" {
			first[e.inode()] = name
		}
		content, err := os.ReadFile(root + name)
		files[name] += fmt.Sprintf(" %.6x %s", sha256.Sum256(content), first[e.inode()])
		return err
	}))
	return files
}
