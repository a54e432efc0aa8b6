package privilege

import (
	"runtime"
	"sync"
	"syscall"
)

// MakeThreads creates n threads, by blocking n goroutines in a system call at the same
// time. The runtime keeps the threads.
func MakeThreads(n int) {
	var gate [2]int
	if syscall.Pipe2(gate[:], syscall.O_CLOEXEC) != nil {
		return
	}
	var held, done sync.WaitGroup
	for range n {
		held.Add(1)
		done.Go(func() {
			// A locked thread runs no other goroutine.
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			held.Done()
			_, _ = syscall.Read(gate[0], make([]byte, 1))
		})
	}
	held.Wait()
	syscall.Close(gate[1])
	done.Wait()
	syscall.Close(gate[0])
}
