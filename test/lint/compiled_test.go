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
	if size := compiledSizes(t, "-gcflags=-dwarf=false", "./testdata/importer")["ecs/test/lint/testdata/importer"]; size == 0 || size > most {
		t.Errorf("Importing control/state adds %d KiB to a package, want at most %d. %s", size>>10, most>>10, genericsAdvice)
	}
}

// TestCompiledPackagesFitTheirSources finds the same mistake in the other packages of the programs.
// Its limit leaves room for DWARF, which a plain `go test` compiles too.
func TestCompiledPackagesFitTheirSources(t *testing.T) {
	const forImports, forEachByte = 6 << 20, 30
	sizes := compiledSizes(t, "-deps", "ecs/cmd/...")
	for path, p := range list(t) {
		if path == "ecs/control/state" { // the trees are compiled there, once
			continue
		}
		most := int64(forImports)
		for _, name := range p.GoFiles {
			most += forEachByte * sizeOf(t, filepath.Join(p.Dir, name))
		}
		if size := sizes[path]; size > most {
			t.Errorf("%s compiles to %d KiB, want at most %d. %s", path, size>>10, most>>10, genericsAdvice)
		}
	}
}

// compiledSizes returns the bytes of the compiled packages that `go list` finds with these arguments, by import path.
func compiledSizes(t *testing.T, args ...string) map[string]int64 {
	t.Helper()
	cmd := exec.Command("go", append([]string{"list", "-export", "-f", "{{if .Export}}{{.ImportPath}} {{.Export}}{{end}}"}, args...)...)
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	if err != nil || len(out) == 0 {
		t.Fatalf("%s printed %d bytes: %v", cmd, len(out), err)
	}
	sizes := make(map[string]int64)
	for line := range strings.Lines(string(out)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		sizes[path] = sizeOf(t, file)
	}
	return sizes
}

func sizeOf(t *testing.T, file string) int64 {
	t.Helper()
	info, err := os.Stat(file)
	if err != nil {
		t.Fatal(err)
	}
	return info.Size()
}
