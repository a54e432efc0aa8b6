//go:build race

package ecstest_test

import "runtime"

// With the race detector a run takes ten times as long. So it uses few seeds; the run
// without it (test/run does both) uses all of them.
const defaultSeeds = 4

// In Go 1.26 all timers of a bubble share one context of the race detector (runtime/time.go,
// unlockAndRun). The detector can crash when two threads run such timers at the same moment, and a
// simulated cluster has very many. It finds races on one thread too.
func init() { runtime.GOMAXPROCS(1) }
