package damage

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"ecs/agent/runtime"
)

// layered is a fake container whose image has its layers in dirs.
type layered struct {
	runtime.Container
	dirs []string
}

func (l layered) ImageDirs(context.Context) []string { return l.dirs }

// withCheckedImage runs a test with a Detector that has found the image "id" intact. The image has two layers, and
// each of them holds the file "program".
func withCheckedImage(t *testing.T, test func(t *testing.T, d *Detector, dirs []string)) {
	synctest.Test(t, func(t *testing.T) {
		dirs := []string{t.TempDir(), t.TempDir()}
		for _, dir := range dirs {
			if err := os.WriteFile(filepath.Join(dir, "program"), nil, 0o755); err != nil {
				t.Fatal(err)
			}
		}
		d := Open(filepath.Join(t.TempDir(), "list"), slog.New(slog.DiscardHandler))
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()
		running.Go(func() { d.Run(ctx) })
		d.Fetched("id", "name", "digest", time.Now())
		d.ObserveStart(ctx, "id", layered{dirs: dirs}, false)
		time.Sleep(time.Second)
		if got := d.CheckAfterFailedStart(ctx, "id", "an earlier failure"); got != Intact {
			t.Fatalf("a new image: got %d, want Intact", got)
		}
		time.Sleep(time.Second)
		test(t, d, dirs)
	})
}

// withoutDescriptors runs the given function with this process's limit on open files set to 0. Opening any file then
// fails with EMFILE.
func withoutDescriptors(t *testing.T, do func()) {
	var usual syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &usual); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Max: usual.Max}); err != nil {
		t.Fatal(err)
	}
	defer syscall.Setrlimit(syscall.RLIMIT_NOFILE, &usual)
	do()
}

func remove(t *testing.T, path string) {
	if err := os.RemoveAll(path); err != nil {
		t.Fatal(err)
	}
}

func TestAnAbortedCheckGivesUnknownAndIsNotRemembered(t *testing.T) {
	withCheckedImage(t, func(t *testing.T, d *Detector, dirs []string) {
		remove(t, filepath.Join(dirs[1], "program"))
		withoutDescriptors(t, func() {
			if got := d.CheckAfterFailedStart(t.Context(), "id", "no such program"); got != Unknown {
				t.Errorf("without file descriptors: got %d, want Unknown", got)
			}
		})
		if got := d.CheckAfterFailedStart(t.Context(), "id", "no such program"); got != Damaged {
			t.Errorf("after the same failure, with file descriptors: got %d, want Damaged", got)
		}
	})
}

func TestAnAbortedCheckKeepsTheDamageThatItHasFound(t *testing.T) {
	withCheckedImage(t, func(t *testing.T, d *Detector, dirs []string) {
		remove(t, dirs[0]) // No file descriptor is needed to notice this.
		withoutDescriptors(t, func() {
			if got := d.CheckAfterFailedStart(t.Context(), "id", "no such program"); got != Damaged {
				t.Errorf("got %d, want Damaged", got)
			}
		})
	})
}

func TestRecheckRepeatsAnAbortedCheck(t *testing.T) {
	withCheckedImage(t, func(t *testing.T, d *Detector, dirs []string) {
		remove(t, filepath.Join(dirs[1], "program"))
		var damaged func(context.Context) bool
		withoutDescriptors(t, func() {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			if d.CheckAfterFailedProgram("id")(ctx) {
				t.Error("damage is reported although no check has found any")
			}
			time.Sleep(time.Second)
			damaged = d.CheckAfterFailedProgram("id")
			synctest.Wait()
		})
		if !damaged(t.Context()) {
			t.Error("the damage is missed although file descriptors are available again")
		}
	})
}

func TestALayerThatCannotBeMeasuredMayHaveChanged(t *testing.T) {
	withCheckedImage(t, func(t *testing.T, d *Detector, dirs []string) {
		unrecorded := t.TempDir()
		withoutDescriptors(t, func() {
			if !d.HasChanged(t.Context(), dirs[0]) {
				t.Error("a layer counts as unchanged although it was not measured")
			}
			if d.HasChanged(t.Context(), unrecorded) {
				t.Error("a layer without a first checksum counts as changed")
			}
		})
		if d.HasChanged(t.Context(), dirs[0]) {
			t.Error("an intact layer stays marked as damaged")
		}
	})
}
