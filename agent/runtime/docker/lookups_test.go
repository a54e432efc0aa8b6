package docker

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"ecs/agent/runtime"
)

func TestLookupsAreBelievedWhileNothingHappens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l lookups
		known := func() bool { _, known, _ := l.get("a"); return known }
		look := func() { _, _, v := l.get("a"); l.put("a", runtime.NodeImage{ID: "1"}, v) }
		if look(); known() {
			t.Error("cached without the engine's events")
		}
		yes, no := true, false
		l.reset(&yes)
		if look(); !known() {
			t.Error("not cached")
		}
		if l.forget(); known() {
			t.Error("still cached after an event")
		}
		_, _, before := l.get("a")
		l.forget()
		if l.put("a", runtime.NodeImage{}, before); known() {
			t.Error("cached although there was an event during the lookup")
		}
		look()
		if l.reset(&no); known() {
			t.Error("still cached after the events ended")
		}
		l.reset(&yes)
		look()
		time.Sleep(lookupMaxAge)
		if known() {
			t.Errorf("still cached after %s", lookupMaxAge)
		}
		if refs, v := l.wanted(); len(refs) != 1 || refs[0] != "a" {
			t.Errorf("to be looked up again: got %v, want a", refs)
		} else if l.put("a", runtime.NodeImage{}, v); !known() {
			t.Error("not cached after it was looked up again")
		}
		time.Sleep(keepWanted + time.Second)
		if refs, _ := l.wanted(); len(refs) != 0 {
			t.Errorf("not needed for %s: got %v, want none", keepWanted, refs)
		}
		for i := range 2 * maxLookups {
			_, _, v := l.get("a")
			l.put(fmt.Sprint(i), runtime.NodeImage{}, v)
		}
		if n := len(l.known); n > maxLookups {
			t.Errorf("got %d cached lookups, want at most %d", n, maxLookups)
		}
	})
}
