package cores

import (
	"runtime"
	"testing"
)

func TestTheLimitReturnsWithTheLastUser(t *testing.T) {
	t.Setenv("GOMAXPROCS", "1")
	runtime.SetDefaultGOMAXPROCS()
	all := runtime.GOMAXPROCS(1)
	first, second := UseAll(), UseAll()
	first()
	during := runtime.GOMAXPROCS(0)
	if second(); during != all || runtime.GOMAXPROCS(0) != 1 {
		t.Errorf("got %d cores and then %d, want %d and then 1", during, runtime.GOMAXPROCS(0), all)
	}
}
