package atomicfile

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// wantOnly checks that path has this content, and that its directory holds nothing else.
func wantOnly(t *testing.T, path, content string) {
	t.Helper()
	if got, err := os.ReadFile(path); err != nil || string(got) != content {
		t.Errorf("got %q, %v, want %q", got, err, content)
	}
	if entries, _ := os.ReadDir(filepath.Dir(path)); len(entries) != 1 {
		t.Errorf("got the files %v, want one", entries)
	}
}

func TestAFileIsReplacedWithItsPermissions(t *testing.T) {
	path := filepath.Join(t.TempDir(), strings.Repeat("n", 255))
	for perm, write := range map[fs.FileMode]func(string, []byte, fs.FileMode) error{0o666: Write, 0o640: WriteSync} {
		if err := write(path, []byte(perm.String()), perm); err != nil {
			t.Fatal(err)
		}
		wantOnly(t, path, perm.String())
		if info, err := os.Stat(path); err != nil || info.Mode() != perm {
			t.Errorf("got %v, %v, want the mode %v", info, err, perm)
		}
	}
}

func TestTheOldContentStaysUntilTheCommit(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	if err := Write(path, []byte("old"), 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := Create(path, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteString("new"); err != nil {
		t.Fatal(err)
	}
	f.Discard()
	wantOnly(t, path, "old")
}

func TestAFailureLeavesNothingAndNamesTheFile(t *testing.T) {
	dir := t.TempDir()
	occupied := filepath.Join(dir, "directory")
	if err := os.Mkdir(occupied, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{occupied, filepath.Join(dir, "missing", "file")} {
		if err := WriteSync(path, nil, 0o600); err == nil || !strings.Contains(err.Error(), path) {
			t.Errorf("got %v, want an error that names %s", err, path)
		}
	}
	if entries, _ := os.ReadDir(dir); len(entries) != 1 {
		t.Errorf("got the files %v, want only the directory", entries)
	}
}
