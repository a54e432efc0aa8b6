package agent

import (
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestAnImageIsInUseUntilItsAttemptEnds(t *testing.T) {
	inBubble(t, func(c *cluster) {
		c.connected(5 * time.Second)
		spec := command("sleep 2s")
		c.assignFor("bob", "t1", spec)
		spec.Stored.Digest = "sha256:" + strings.Repeat("a", 64)
		stored := c.assignFor("ann", "t2", spec)
		synctest.Wait()
		if got, want := (imageUsers{supervisor: c.agent.supervisor}).Running(), (map[string][]string{"ann": {"sha256:" + spec.PinnedImage()}, "bob": {"sha256:program"}}); !reflect.DeepEqual(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
		c.result(stored, 5*time.Second)
		time.Sleep(time.Second) // The agent removes the attempt's container during this second.
		if got := (imageUsers{supervisor: c.agent.supervisor}).Running(); len(got) > 0 {
			t.Errorf("got %v after the attempt has ended, want nothing", got)
		}
	})
}
