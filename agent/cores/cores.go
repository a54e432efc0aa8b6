// Package cores lets the agent pack and unpack layers on all cores, also where the variable GOMAXPROCS gives it fewer.
// That setting makes short tasks faster on a machine with several daemons, but would double the wait for a large image.
package cores

import (
	"os"
	"runtime"
	"sync"
)

var lent struct {
	sync.Mutex
	users, usual int
}

// UseAll lifts the limit of GOMAXPROCS until all callers have called done. A CPU quota still applies.
func UseAll() (done func()) {
	if os.Getenv("GOMAXPROCS") == "" {
		return func() {}
	}
	lent.Lock()
	defer lent.Unlock()
	if lent.users++; lent.users == 1 {
		lent.usual = runtime.GOMAXPROCS(0)
		runtime.SetDefaultGOMAXPROCS()
	}
	return func() {
		lent.Lock()
		defer lent.Unlock()
		if lent.users--; lent.users == 0 {
			runtime.GOMAXPROCS(lent.usual)
		}
	}
}
