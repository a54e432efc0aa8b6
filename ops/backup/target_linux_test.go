package backup

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ecs/control/state"
)

func TestTheMarkIsReadWithTheRightsOfTheDaemon(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("giving a directory to another user needs root")
	}
	const other = 65534
	data := target{dir: t.TempDir(), saved: &Contents{sum: "saved"}}
	err := errors.Join(os.Chmod(filepath.Dir(data.dir), 0o755), os.Chown(data.dir, other, other),
		asOwner(data.dir, func() error { return data.writeMark(mark{State: "saved"}) }))
	if err != nil || !data.resumes() {
		t.Fatalf("the daemon's own mark was not read: %v", err)
	}
	path, private := filepath.Join(data.dir, markFile), filepath.Join(t.TempDir(), "private")
	if err := errors.Join(os.Rename(path, private), os.Chown(private, 0, 0), os.Symlink(private, path)); err != nil {
		t.Fatal(err)
	}
	if data.resumes() {
		t.Error("a link was followed to a file that only root may read")
	}
}

func TestAContinuedRestoreSaysWhichRevocationsItHasNotWritten(t *testing.T) {
	h, dir := newHistory(t), t.TempDir()
	write := func(revoked string) error {
		data := target{dir: dir, saved: h.restore(h.first, revoked)}
		_, err := data.write("127.0.0.1:1", func(string) {})
		h.must(err)
		data.noteUnwritten()
		return data.saved.Changes.CheckComplete()
	}
	h.backUp(state.RevokeKey{ID: "a"})
	h.must(write("a"))
	h.must(write("a"))
	h.backUp(state.RevokeKey{ID: "b"})
	if err := write("ab"); err == nil || !strings.HasSuffix(err.Error(), ":\n  "+`API key "b" (b) is revoked`) {
		t.Errorf("got %v, want only the key b", err)
	}
}
