package wallclock

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

func TestOnlyTheWallClockOfARunningProgramJumps(t *testing.T) {
	dir := t.TempDir()
	bin, clock := filepath.Join(dir, "bin"), Clock(filepath.Join(dir, "clock"))
	if err := Build(t.Context(), bin, nil, "./testdata/tell"); err != nil {
		t.Fatal(err)
	}
	tell := exec.Command(filepath.Join(bin, "tell"))
	tell.Env = []string{clock.Env()}
	ask, err := tell.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	answers, err := tell.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := tell.Start(); err != nil {
		t.Fatal(err)
	}
	defer tell.Wait()
	defer ask.Close()
	for _, offset := range []time.Duration{0, 3 * time.Hour, -5 * time.Hour, 0} {
		if err := clock.Set(offset); err != nil {
			t.Fatal(err)
		}
		fmt.Fprintln(ask)
		var wall, running int64
		if _, err := fmt.Fscanln(answers, &wall, &running); err != nil {
			t.Fatal(err)
		}
		if got := time.Until(time.Unix(wall, 0)).Round(time.Hour); got != offset || running < 0 || running > 600 {
			t.Errorf("got a wall clock that is off by %s after %d s on the monotonic clock, want %s after a moment", got, running, offset)
		}
	}
}
