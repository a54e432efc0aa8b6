package privilege

import (
	"runtime"
	"sync"
)

// MakeThreads makes sure that there are n free threads besides the caller's, by letting n goroutines hold
// one each at the same time. The runtime keeps the threads.
func MakeThreads(n int) {
	gate := make(chan struct{})
	var held, done sync.WaitGroup
	for range n {
		held.Add(1)
		done.Go(func() {
			// A locked thread runs no other goroutine. Waiting in a system call would hold it too, but
			// the only processor would stay with it until the runtime notices.
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			held.Done()
			<-gate
		})
	}
	held.Wait()
	close(gate)
	done.Wait()
}
