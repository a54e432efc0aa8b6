package oci

import (
	"archive/tar"
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"
)

func TestDirectoriesWithMoreNamesThanFitInMemoryLoseNoFile(t *testing.T) {
	top := t.TempDir()
	files := fstest.MapFS{}
	for _, name := range []string{"a", "b", "c", "d/a", "d/b", "d/c", "d/d", "e", "f"} {
		files[name] = &fstest.MapFile{}
	}
	if err := os.CopyFS(filepath.Join(top, "out"), files); err != nil {
		t.Fatal(err)
	}
	dir, err := os.Open(top)
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()

	var written bytes.Buffer
	a := archive{out: tar.NewWriter(&written), namesLeft: 2}
	if err := a.add(int(dir.Fd()), "out"); err != nil {
		t.Fatal(err)
	}
	for in := tar.NewReader(&written); ; {
		h, err := in.Next()
		if err != nil {
			break
		}
		name, _ := filepath.Rel("out", h.Name)
		delete(files, name)
	}
	if len(files) > 0 {
		t.Errorf("the archive lacks %v", files)
	}
}
