package damage

import (
	"bytes"
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
)

func TestDamageHitsBytesThatAreInUse(t *testing.T) {
	used := []byte("ab\x00\x00cd")
	whole := append(bytes.Clone(used), make([]byte, 100_000)...)
	for name, tt := range map[string]struct {
		way Way
		ok  func(after []byte, err error) bool
	}{
		"change": {Change, func(after []byte, _ error) bool {
			return len(after) == len(whole) && !bytes.HasPrefix(after, used) && after[2]|after[3] == 0 && bytes.HasSuffix(after, whole[len(used):])
		}},
		"cut":    {Cut, func(after []byte, err error) bool { return err == nil && len(after) < len(used) }},
		"tail":   {InTail(2, Cut), func(after []byte, _ error) bool { return len(after) == 4 || len(after) == 5 }},
		"delete": {Delete, func(_ []byte, err error) bool { return errors.Is(err, fs.ErrNotExist) }},
	} {
		dir := t.TempDir()
		for seed := range uint64(30) {
			if err := errors.Join(os.WriteFile(filepath.Join(dir, "used.wal"), whole, 0o600),
				os.WriteFile(filepath.Join(dir, "unused.wal"), make([]byte, 100), 0o600)); err != nil {
				t.Fatal(err)
			}
			hit, done, err := One(rand.New(rand.NewPCG(seed, 0)), tt.way, dir, "*.missing", "*.wal")
			if err != nil || hit != "used.wal" || !tt.ok(os.ReadFile(filepath.Join(dir, hit))) {
				t.Errorf("%s with seed %d: got %q, %q, %v, want that damage to the used part of used.wal", name, seed, hit, done, err)
			}
		}
	}
}

func TestNoFileIsNoDamage(t *testing.T) {
	dir := t.TempDir()
	if _, _, err := One(rand.New(rand.NewPCG(1, 0)), Delete, dir, "*"); !errors.Is(err, ErrNoFile) || Possible(dir, "*") {
		t.Errorf("got %v, want ErrNoFile", err)
	}
}
