//go:build engine || full

package integration

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	harness "ecs/test/harness/cluster"
)

// randomTree fills a new directory. Its files have that many bytes in all. Its links stay inside it,
// unless it is hostile.
func randomTree(t *testing.T, rng *rand.Rand, root string, bytes int, hostile bool) {
	t.Helper()
	names := []string{"a", "b", "c", "A", "with space", "-rf", "ü\u0308日本", "not\xffUTF-8", "new\nline", `back\slash`, "co:lon", "..x", ".hidden", "$(x)*", strings.Repeat("long", 60)}
	dirs, all := []string{root}, []string{root}
	err := os.Mkdir(root, 0o700)
	entries := []int{30, 30, 2}[rng.IntN(3)] // a tree without links and empty directories can travel in the request
	for i := range entries {
		dir := dirs[rng.IntN(len(dirs))]
		name := filepath.Join(dir, names[rng.IntN(len(names))])
		if slices.Contains(all, name) {
			continue
		}
		switch kind := rng.IntN(4); {
		case kind == 0 && i > 0:
			err, dirs = errors.Join(err, os.Mkdir(name, 0o700)), append(dirs, name)
		case kind == 1 && i > 0:
			target, _ := filepath.Rel(dir, all[rng.IntN(len(all))]+[]string{"", "", "/none"}[rng.IntN(3)])
			if hostile {
				target = []string{target, "../../private", "/etc", "../private/a", "a/../.."}[rng.IntN(5)]
			}
			err = errors.Join(err, os.Symlink(target, name))
		default:
			content := make([]byte, rng.IntN(3))
			if i == 0 {
				content = make([]byte, bytes)
			}
			for j := range content {
				content[j] = byte(rng.Uint32())
			}
			err = errors.Join(err, os.WriteFile(name, content, 0o600))
		}
		all = append(all, name)
	}
	for _, name := range slices.Backward(all) {
		// An ordinary user must be able to read the tree, and to remove it.
		if info, _ := os.Lstat(name); info.IsDir() {
			err = errors.Join(err, os.Chmod(name, fs.FileMode(rng.IntN(0o100)|0o700)))
		} else if info.Mode().IsRegular() {
			err = errors.Join(err, os.Chmod(name, fs.FileMode(rng.IntN(0o1000)|0o400)))
		}
		at := unix.NsecToTimeval(time.Unix(1+rng.Int64N(2e9), 0).UnixNano())
		err = errors.Join(err, unix.Lutimes(name, []unix.Timeval{at, at}))
	}
	if err != nil {
		t.Fatal(err)
	}
}

// describeTree returns the type, mode, time and content of a directory and of everything in it, by
// relative name.
func describeTree(t *testing.T, root string) map[string]string {
	t.Helper()
	found := make(map[string]string)
	err := filepath.Walk(root, func(name string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		content := ""
		switch info.Mode().Type() {
		case fs.ModeSymlink:
			content, err = os.Readlink(name)
		case 0:
			var data []byte
			data, err = os.ReadFile(name)
			content = fmt.Sprintf("%.8x", sha256.Sum256(data))
		}
		found["."+name[len(root):]] = fmt.Sprint(info.Mode(), " ", info.ModTime().UnixNano(), " ", content)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

func wantSameTree(t *testing.T, what string, got, want map[string]string) {
	t.Helper()
	for _, name := range slices.Compact(slices.Sorted(slices.Values(slices.Concat(slices.Collect(maps.Keys(got)), slices.Collect(maps.Keys(want)))))) {
		if got[name] != want[name] {
			t.Errorf("%s, %.80q: got %q, want %q", what, name, got[name], want[name])
		}
	}
}

// TestRandomTreesComeBackEqual sends trees into a task and fetches them with run and with cp. The
// destination of cp has links in the places of the tree's own files, which lead to the user's.
func TestRandomTreesComeBackEqual(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t)
	sizes := []int{0, 1000, 180 << 10, 192 << 10, 256<<10 - 100, 256<<10 + 1, 3 << 20}
	for seed := range 14 {
		size, hostile := sizes[seed%len(sizes)], seed >= 10
		t.Run(fmt.Sprintf("seed %d with %d bytes", seed, size), func(t *testing.T) {
			rng, home := rand.New(rand.NewPCG(uint64(seed), 32)), t.TempDir()
			randomTree(t, rng, home+"/src", size, hostile)
			err := errors.Join(os.MkdirAll(home+"/to/used", 0o755), os.Mkdir(home+"/private", 0o755), os.WriteFile(home+"/private/a", []byte("mine"), 0o644))
			top, _ := os.ReadDir(home + "/src")
			for _, e := range top {
				err = errors.Join(err, os.Symlink([]string{"../../private", home + "/private/a", "."}[rng.IntN(3)], home+"/to/used/"+e.Name()))
			}
			if err != nil {
				t.Fatal(err)
			}
			outside := func() map[string]string {
				all := describeTree(t, home)
				maps.DeleteFunc(all, func(name, _ string) bool {
					return name == "./to" || strings.HasPrefix(name, "./to/new") || strings.HasPrefix(name, "./to/used")
				})
				return all
			}
			want, before, name := describeTree(t, home+"/src"), outside(), fmt.Sprintf("tree-%d", rand.Uint32())

			_, said, status := c.Ecsctl("run", "--name", name, "-u", []string{"root", "4242"}[seed%2], "--file", home+"/src:/srv/tree", "--output", "/srv/tree:"+home+"/to/new", harness.Busybox, "true")
			if status == 0 {
				wantSameTree(t, "run", describeTree(t, home+"/to/new"), want)
			} else if !hostile || status != 125 || !strings.Contains(said, "lead out of the copied files") {
				t.Errorf("run: got status %d, %s", status, said)
			}
			if _, said, status = c.Ecsctl("cp", name+":/srv/tree/.", home+"/to/used"); status == 0 {
				got := describeTree(t, home+"/to/used")
				got["."] = want["."] // a destination that exists keeps its mode
				wantSameTree(t, "cp", got, want)
			} else if !hostile || !strings.Contains(said, "lead out of the copied files") {
				t.Errorf("cp: got status %d, %s", status, said)
			}
			wantSameTree(t, "outside", outside(), before)
		})
	}
}
