package simulation_test

import (
	"os"
	"runtime/debug"
	"testing"
)

// A simulated cluster produces much garbage but keeps little. With the default settings
// the garbage collector uses a third of the CPU time. With these a run needs about 400
// MB.
func TestMain(m *testing.M) {
	debug.SetGCPercent(400)
	os.Exit(m.Run())
}
