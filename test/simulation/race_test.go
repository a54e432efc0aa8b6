//go:build race

package simulation_test

import "runtime"

// In Go 1.26 all timers of a bubble share one context of the race detector (runtime/time.go,
// unlockAndRun). The detector can crash when two threads run such timers at the same moment. A
// simulated cluster has many timers, so these tests use one thread. The detector still finds races.
func init() { runtime.GOMAXPROCS(1) }
