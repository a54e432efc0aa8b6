package disk

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// All faults go through with. The test calls it directly, so that a mistake in it harms nothing.
func TestAnOrdinaryDirectoryIsNoDisk(t *testing.T) {
	d := Disk(filepath.Join(t.TempDir(), "data"))
	if err := errors.Join(os.Mkdir(string(d), 0o700), os.WriteFile(string(d)+imageSuffix, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	if err := d.with(func(int) error { return nil }); !errors.Is(err, ErrForeign) {
		t.Errorf("got %v, want ErrForeign", err)
	}
}
