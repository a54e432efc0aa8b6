// Package nsthread lets the agent work in the network namespace of a container.
package nsthread

import (
	"runtime"

	"github.com/vishvananda/netns"
)

// Run calls do on a thread that do may move to another network namespace.
func Run(do func() error) error {
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread()
		home, err := netns.Get()
		if err == nil {
			err = do()
			if netns.Set(home) == nil { // otherwise the thread ends with this goroutine
				runtime.UnlockOSThread()
			}
			home.Close()
		}
		done <- err
	}()
	return <-done
}
