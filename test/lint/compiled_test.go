package lint

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// These tests keep builds quick. They look at the size of compiled packages, which grows with the
// compiler's work but, unlike its time, is the same in every run.

const genericsAdvice = "Go compiles the methods of a generic type again in every package that can reach an instance of it. " +
	"Put such a field behind an interface, as control/state/tree does."

// TestImportingTheStateIsCheap has a limit that a single tree of a library exceeds if it becomes a field of the state.
func TestImportingTheStateIsCheap(t *testing.T) {
	const most = 1000 << 10
	list := exec.Command("go", "list", "-export", "-gcflags=-dwarf=false", "-f", "{{.Export}}", "./testdata/importer")
	list.Stderr = t.Output()
	out, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}
	if size := sizeOf(t, strings.TrimSpace(string(out))); size > most {
		t.Errorf("Importing control/state adds %d KiB to a package, want at most %d. %s", size>>10, most>>10, genericsAdvice)
	}
}

// TestCompiledPackagesFitTheirSources finds the same mistake in other packages. Its limit leaves room
// for DWARF, which a plain `go test` compiles too.
func TestCompiledPackagesFitTheirSources(t *testing.T) {
	const forImports, forEachByte = 6 << 20, 30
	for path, p := range list(t) {
		if path == "ecs/control/state" || p.Export == "" { // the trees are compiled there, once
			continue
		}
		most := int64(forImports)
		for _, name := range p.GoFiles {
			most += forEachByte * sizeOf(t, filepath.Join(p.Dir, name))
		}
		if size := sizeOf(t, p.Export); size > most {
			t.Errorf("%s compiles to %d KiB, want at most %d. %s", path, size>>10, most>>10, genericsAdvice)
		}
	}
}

func sizeOf(t *testing.T, file string) int64 {
	t.Helper()
	info, err := os.Stat(file)
	if err != nil {
		t.Fatal(err)
	}
	return info.Size()
}
