package batch

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

func numbered(i int) printout {
	if i%5 == 0 {
		return printout{}
	}
	return printout{fmt.Appendf(nil, "%0500d", i), fmt.Append(nil, i), fmt.Append(nil, "tag", i)}
}

func heap() int {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

func TestBacklogKeepsLittleInMemoryAndLeavesNoFile(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	const items, memory = 50_000, 1 << 20 // with 20 MB of output
	before, b := heap(), newBacklog(items, memory)
	defer b.close()
	for i := items - 1; i > 0; i-- {
		if err := b.put(i, numbered(i)); err != nil {
			t.Fatal(err)
		}
	}
	if grown := heap() - before; grown > 2*memory {
		t.Errorf("the backlog takes %d bytes of memory", grown)
	}
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("a killed process would leave %v", left)
	}
	for i := range items {
		got, ok, err := b.take(i)
		if want := numbered(i); err != nil || ok != (i > 0) || string(got.stdout) != string(want.stdout) || string(got.stderr) != string(want.stderr) || string(got.tag) != string(want.tag) {
			t.Fatalf("item %d: got %q, %v, %v", i, got, ok, err)
		}
	}
	if len(b.segments) > 0 || b.room != memory {
		t.Errorf("the empty backlog has %d files, and room for %d bytes", len(b.segments), b.room)
	}
}

func TestABacklogThatIsNeverEmptyDoesNotGrow(t *testing.T) {
	const items, waiting = 2000, 10
	b := newBacklog(items, 0)
	b.segmentSize = 4000
	defer b.close()
	for i := range items {
		err := b.put(i, numbered(i))
		if i >= waiting && err == nil {
			_, _, err = b.take(i - waiting)
		}
		if err != nil || len(b.segments) > 3 || b.segments[0].size > 2*b.segmentSize {
			t.Fatalf("item %d: got %d files, %v", i, len(b.segments), err)
		}
	}
}

func TestBacklogWithoutADirectoryNamesTheRemedy(t *testing.T) {
	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))
	if err := newBacklog(2, 0).put(1, numbered(1)); err == nil || !strings.Contains(err.Error(), "--unordered") {
		t.Errorf("got %v", err)
	}
}
