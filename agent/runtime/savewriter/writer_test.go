package savewriter

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"ecs/agent/runtime"
	"ecs/agent/runtime/overlaymount"
)

func sh(dir, script string) error {
	if out, err := exec.Command("sh", "-ec", `cd "$0"; `+script, dir).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", script, err, out)
	}
	return nil
}

// dirFromScript returns an open temporary directory in which it has run the shell script.
func dirFromScript(t *testing.T, script string) *os.File {
	t.Helper()
	dir, err := os.Open(t.TempDir())
	if err == nil {
		t.Cleanup(func() { dir.Close() })
		err = sh(dir.Name(), script)
	}
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// wantEntries writes a layer and compares its sorted entries with want. Each entry is described by its name, followed
// by its content, its link target and the names of its extended attributes.
func wantEntries(t *testing.T, from Source, want ...string) {
	t.Helper()
	var layer bytes.Buffer
	if err := Write(t.Context(), &layer, from); err != nil {
		t.Fatal(err)
	}
	var got []string
	for in := tar.NewReader(&layer); ; {
		h, err := in.Next()
		if err == io.EOF {
			break
		}
		content, unread := io.ReadAll(in)
		if err := errors.Join(err, unread); err != nil {
			t.Fatal(err)
		}
		line := strings.TrimSpace(h.Name + " " + string(content) + h.Linkname)
		for key := range h.PAXRecords {
			if name, ok := strings.CutPrefix(key, xattrRecord); ok {
				line += " " + name
			}
		}
		got = append(got, line)
	}
	if diff := cmp.Diff(want, slices.Sorted(slices.Values(got))); diff != "" {
		t.Errorf("entries (-want +got):\n%s", diff)
	}
}

func TestLinksAreNotFollowed(t *testing.T) {
	outside := dirFromScript(t, "mkdir volume; echo secret >volume/file").Name()
	root := dirFromScript(t, "mkfifo pipe; mkdir omitted; touch omitted/file; ln -s "+outside+" link")
	wantEntries(t, Source{Root: root, Omit: []string{"omitted"}}, "link "+outside, "pipe")
	wantEntries(t, Source{Root: root, Upper: dirFromScript(t, ""), Volumes: []string{"link/volume"}}, "link "+outside)
}

func TestWhatNoImageCanHaveIsRefusedBeforeAnyCopy(t *testing.T) {
	for script, want := range map[string]error{
		"touch .wh..wh..opq":                runtime.ErrCannotSave,
		`touch "$(printf '.wh.\033[2J')"`:   runtime.ErrCannotSave,
		"mkdir -p $(seq -s / 257)":          runtime.ErrCannotSave,
		"mkdir -p $(seq -s / -f %0250g 16)": runtime.ErrCannotSave,
	} {
		_, closed := io.Pipe()
		closed.Close()
		err := Write(t.Context(), closed, Source{Root: dirFromScript(t, script)})
		if !errors.Is(err, want) || len(err.Error()) > 500 || strings.Contains(err.Error(), "\033") {
			t.Errorf("%s: got %q, want %q and a short, harmless text", script, err, want)
		}
	}
}

// The mount options of overlayfs differ between machines, and they change how overlayfs stores a container's changes.
// The saved layer must be the same with all of these options.
func TestOptionsOfOverlaysGiveTheSameLayer(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root to mount an overlay")
	}
	for _, options := range []string{"redirect_dir=on", "redirect_dir=on,metacopy=on,index=on", "userxattr"} {
		t.Run(options, func(t *testing.T) {
			dir := t.TempDir()
			from := Source{UserXattr: options == "userxattr"}
			err := overlaymount.Isolated(func() (err error) {
				if err := errors.Join(unix.Mount("", dir, "tmpfs", 0, ""), unix.Setxattr(dir, "user.probe", nil, 0)); err != nil {
					return errors.Join(errors.ErrUnsupported, err)
				}
				if err := sh(dir, "mkdir lower upper work root; cd lower; mkdir d again; for f in d/mode d/old d/same d/device again/f; do echo $f >$f; done"); err != nil {
					return err
				}
				root := filepath.Join(dir, "root")
				if from.Root, err = (overlaymount.Layers{Base: dir}).Mount(root, "lowerdir=lower,upperdir=upper,workdir=work", options); err != nil {
					return err
				}
				from.Upper, err = os.Open(filepath.Join(dir, "upper"))
				return errors.Join(err, sh(root, "chmod 600 d/mode; mv d/old d/new; rm -r again d/device; mkdir again; mknod d/device c 1 3; mknod again/device c 1 3"),
					unix.Setxattr(root+"/d/mode", "user.kept", []byte("y"), 0), unix.Setxattr(root+"/d/mode", "trusted.lost", []byte("y"), 0))
			})
			defer from.Root.Close()
			defer from.Upper.Close()
			if errors.Is(err, errors.ErrUnsupported) {
				t.Skipf("needs a tmpfs with extended attributes, as in Linux 6.6: %v", err)
			} else if err != nil {
				t.Fatal(err)
			}
			wantEntries(t, from, "again/", "again/.wh..wh..opq", "d/", "d/.wh.device", "d/.wh.old", "d/mode d/mode user.kept", "d/new d/old")
		})
	}
}

func TestOwnersAreThoseInTheContainer(t *testing.T) {
	m, err := ParseIDMap("  0  200000  1000\n1000 500000 10\n")
	for host, want := range map[uint32]int{200000: 0, 200999: 999, 201000: nobody, 500009: 1009, 0: nobody} {
		if got := m.inside(host); err != nil || got != want {
			t.Errorf("id %d: got %d, %v; want %d", host, got, err, want)
		}
	}
	sets := strings.Repeat("s", 16)
	if got := m.capabilityInside([]byte("\x01\x00\x00\x03" + sets + "\x40\x0d\x03\x00")); string(got) != "\x01\x00\x00\x02"+sets {
		t.Errorf("got the capabilities %q, want revision 2 without the id 200000", got)
	}
}

func FuzzIDMap(f *testing.F) {
	f.Add("0 200000 65536\n", uint32(200001), []byte("\x01\x00\x00\x03"))
	f.Fuzz(func(t *testing.T, text string, id uint32, value []byte) {
		if m, err := ParseIDMap(text); err == nil && (m.inside(id) < 0 || len(m.capabilityInside(value)) > len(value)) {
			t.Errorf("got the id %d and the capabilities %q", m.inside(id), m.capabilityInside(value))
		}
	})
}
