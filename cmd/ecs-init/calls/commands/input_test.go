package commands

import (
	"testing"
	"testing/synctest"

	"ecs/internal/sandbox"
)

// A call waits again for each piece of its input, so the latest call can be the one that has waited longest.
func TestTheOldestCallIsRefusedEvenIfALaterOneHasWaitedLonger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in, refused := newInput(nil, &sandbox.Command{OpenStdin: true}), make(chan uint64, maxWaitingInputs+1)
		for call := uint64(maxWaitingInputs + 1); call > 0; call-- {
			go func() {
				if _, err := in.put(call, 0, nil, false); err != nil {
					refused <- call
				}
			}()
			synctest.Wait()
		}
		in.begin(nil)
		synctest.Wait()
		if len(refused) != 1 {
			t.Fatalf("%d calls were refused, want one", len(refused))
		}
		if call := <-refused; call != 1 {
			t.Errorf("call %d was refused, want the first one", call)
		}
	})
}
