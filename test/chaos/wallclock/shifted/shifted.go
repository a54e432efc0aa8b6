// Package shifted is the wall clock of the programs that package wallclock builds. In any other
// program it has no effect.
package shifted

import (
	"fmt"
	"os"
	"sync/atomic"
	"syscall"
	"unsafe"
)

// Variable is the environment variable that names the file with the clock's offset in seconds.
const Variable = "ECS_CHAOS_CLOCK"

// offset is nil without Variable, and while the packages before this one are initialized.
var offset = func() *atomic.Int64 {
	path := os.Getenv(Variable)
	if path == "" {
		return nil
	}
	seconds, _, err := Map(path)
	if err != nil {
		panic(err)
	}
	return seconds
}()

// Map maps the number in a file, which it creates if necessary. With reads and writes, a program
// could see half of a new value.
func Map(path string) (number *atomic.Int64, unmap func() error, err error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, nil, err
	}
	defer f.Close()
	const size = 8
	if err := f.Truncate(size); err != nil {
		return nil, nil, err
	}
	mapped, err := syscall.Mmap(int(f.Fd()), 0, size, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED)
	if err != nil {
		return nil, nil, fmt.Errorf("map %s: %w", path, err)
	}
	return (*atomic.Int64)(unsafe.Pointer(&mapped[0])), func() error { return syscall.Munmap(mapped) }, nil
}

//go:linkname machineNow time.now
func machineNow() (sec int64, nsec int32, mono int64)

// Now is what time.Now calls instead of the runtime.
func Now() (sec int64, nsec int32, mono int64) {
	sec, nsec, mono = machineNow()
	if offset != nil {
		sec += offset.Load()
	}
	return sec, nsec, mono
}
