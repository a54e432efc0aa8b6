package agent

import (
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestAStoredImageIsInUseUntilItsAttemptEnds(t *testing.T) {
	inBubble(t, func(c *cluster) {
		c.connected(5 * time.Second)
		spec := command("sleep 2s")
		c.assignFor("bob", "t1", spec)
		spec.Stored.Digest = "sha256:" + strings.Repeat("a", 64)
		stored := c.assignFor("ann", "t2", spec)
		synctest.Wait()
		if got, want := c.agent.StoredImagesInUse(), (map[string][]string{"ann": {spec.Stored.Digest}}); !reflect.DeepEqual(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
		c.result(stored, 5*time.Second)
		synctest.Wait()
		if got := c.agent.StoredImagesInUse(); len(got) > 0 {
			t.Errorf("got %v after the attempt has ended, want nothing", got)
		}
	})
}
