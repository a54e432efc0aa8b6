package canary

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"testing"
)

// InMemory is like Found for the memory of a process, and needs root. A process that has ended contains nothing.
func (all Set) InMemory(t *testing.T, pid string) []string {
	t.Helper()
	memory, err := memoryOf("/proc/" + pid)
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ESRCH) {
		t.Fatalf("read the memory of process %s: %v", pid, err)
	}
	return all.Found(memory)
}

// memoryOf returns the pages that a process has touched. Node.js and gVisor map gigabytes that they never use.
func memoryOf(dir string) (touched []byte, _ error) {
	maps, err := os.ReadFile(dir + "/maps")
	if err != nil {
		return nil, err
	}
	pagemap, err := os.Open(dir + "/pagemap")
	if err != nil {
		return nil, err
	}
	defer pagemap.Close()
	mem, err := os.Open(dir + "/mem")
	if err != nil {
		return nil, err
	}
	defer mem.Close()
	const entryBytes, presentOrSwapped = 8, 3 << 62
	page := make([]byte, os.Getpagesize())
	size := uint64(len(page))
	for line := range strings.Lines(string(maps)) {
		var start, end uint64
		var permissions string
		if _, err := fmt.Sscanf(line, "%x-%x %s", &start, &end, &permissions); err != nil {
			return nil, fmt.Errorf("%q: %w", line, err)
		}
		if permissions[0] != 'r' {
			continue
		}
		entries := make([]byte, (end-start)/size*entryBytes)
		n, _ := pagemap.ReadAt(entries, int64(start/size*entryBytes)) // the kernel's own pages have no entries
		for i := range uint64(n / entryBytes) {
			if binary.NativeEndian.Uint64(entries[i*entryBytes:])&presentOrSwapped != 0 {
				n, _ := mem.ReadAt(page, int64(start+i*size)) // the process may have given it up meanwhile
				touched = append(touched, page[:n]...)
			}
		}
	}
	return touched, nil
}
