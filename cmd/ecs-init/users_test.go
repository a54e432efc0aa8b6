package main

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"
)

func TestAHugeAccountFileTakesLittleMemory(t *testing.T) {
	path := filepath.Join(t.TempDir(), "passwd")
	if err := os.WriteFile(path, []byte("app:x:7:8::/:\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(path, 2*maxTable); err != nil {
		t.Fatal(err)
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	who, err := openAccounts(path, path).find("app", nil)
	runtime.ReadMemStats(&after)
	if used := after.TotalAlloc - before.TotalAlloc; who.uid != 7 || err != nil || used > 20*maxLine {
		t.Errorf("got %+v and %v with %d bytes of memory", who, err, used)
	}
}
