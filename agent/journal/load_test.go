package journal

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
	"time"

	"ecs/internal/atomicfile"
)

// loadUnprivileged calls Load without root's right to open every file.
func loadUnprivileged(dir string) error {
	failed := make(chan error)
	go func() {
		runtime.LockOSThread() // the thread ends with the goroutine, so no other gets its user
		if os.Geteuid() == 0 {
			_ = syscall.Setfsuid(65534) // the call reports no errors
		}
		_, err := at(dir).Load()
		failed <- err
	}()
	return <-failed
}

func TestAFileThatMayNotBeOpenedIsNotDamaged(t *testing.T) {
	for _, name := range []string{fileName(attemptID(1)), leaseName} {
		dir := t.TempDir()
		j, _, _ := load(t, dir)
		if err := errors.Join(j.Put(record(1)), j.SetLease(Lease{Boot: "b", Epoch: 7, Length: time.Second}),
			os.Chmod(filepath.Dir(dir), 0o755), os.Chmod(dir, 0o777),
			os.Chmod(filepath.Join(dir, fileName(attemptID(1))), 0o666), os.Chmod(filepath.Join(dir, leaseName), 0o666),
			os.Chmod(filepath.Join(dir, name), 0)); err != nil {
			t.Fatal(err)
		}
		if err := loadUnprivileged(dir); !errors.Is(err, fs.ErrPermission) {
			t.Errorf("%s: got %v, want the error of opening it", name, err)
		}
		if err := os.Chmod(filepath.Join(dir, name), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, records, lease := load(t, dir); len(records) != 1 || lease.Epoch != 7 {
			t.Errorf("%s: got %d records and epoch %d afterwards, want 1 and 7", name, len(records), lease.Epoch)
		}
	}
}

func TestARecordThatAnEarlierVersionRemovedIsNotMissed(t *testing.T) {
	dir := t.TempDir()
	j, _, _ := load(t, dir)
	if err := j.Put(record(1)); err != nil {
		t.Fatal(err)
	}
	// An earlier version removes the temporary files when it starts, and the record when its attempt ends.
	temporary, _ := filepath.Glob(filepath.Join(dir, "*"+atomicfile.Suffix))
	for _, path := range append(temporary, filepath.Join(dir, fileName(attemptID(1)))) {
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
	}
	if left, err := at(dir).Load(); err != nil || left.Refused != 0 {
		t.Errorf("got %d records refused, %v, want none", left.Refused, err)
	}
}
