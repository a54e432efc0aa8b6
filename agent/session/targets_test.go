package session

import (
	"math/rand/v2"
	"testing"
	"time"
)

func TestTargets(t *testing.T) {
	now := time.Now()
	addrs := []string{"a", "b", "c"}
	fresh := func() targets { return newTargets(rand.New(rand.NewPCG(1, 2))) }

	t.Run("all in turn", func(t *testing.T) {
		tg, seen := fresh(), map[string]int{}
		for range 9 {
			addr, _ := tg.next(addrs, now)
			seen[addr]++
		}
		if seen["a"] != 3 || seen["b"] != 3 || seen["c"] != 3 {
			t.Errorf("got %v, want each three times", seen)
		}
	})
	t.Run("nobody", func(t *testing.T) {
		tg := fresh()
		if addr, _ := tg.next(nil, now); addr != "" {
			t.Errorf("got %q, want none", addr)
		}
	})
	t.Run("the first retries are quick", func(t *testing.T) {
		tg := fresh()
		tg.contact(now)
		var total time.Duration
		for i := range 20 {
			tg.failed(now)
			_, pause := tg.next(addrs, now)
			if total += pause; pause > soonCeiling || i == 0 && pause > firstRetry {
				t.Errorf("got pause %s at try %d, want at most %s", pause, i, soonCeiling)
			}
		}
		tg.failed(now.Add(quickRetriesFor))
		if _, pause := tg.next(addrs, now); pause < lateCeiling/2 || pause > lateCeiling {
			t.Errorf("got pause %s when the lease is lost anyway, want about %s", pause, lateCeiling)
		}
	})
	t.Run("a silent node is skipped", func(t *testing.T) {
		tg := fresh()
		tg.fellSilent("b", now)
		for range 6 {
			if addr, _ := tg.next(addrs, now.Add(skipSilentFor-1)); addr == "b" {
				t.Error("got the node that fell silent, want the others")
			}
		}
		tg.redirected("a", "b", now.Add(ignoreHintFor-1))
		if addr, pause := tg.next(addrs, now); addr == "b" || pause == 0 {
			t.Errorf("got %q after %s, want another after a pause", addr, pause)
		}
		tg.redirected("a", "b", now.Add(ignoreHintFor))
		if addr, _ := tg.next(addrs, now); addr != "b" {
			t.Errorf("got %q, want b: it may be back", addr)
		}
		if addr, _ := tg.next([]string{"b"}, now); addr != "b" {
			t.Errorf("got %q, want b: there is no other", addr)
		}
		tg.contact(now)
		tg.redirected("a", "b", now)
		if addr, _ := tg.next(addrs, now); addr != "b" {
			t.Errorf("got %q, want b: failures before the last contact don't count", addr)
		}
	})
	t.Run("redirects have an end", func(t *testing.T) {
		tg := fresh()
		for i := range maxHops + 1 {
			tg.redirected("a", "b", now)
			addr, pause := tg.next(addrs, now)
			if addr != "b" || (pause > 0) != (i == maxHops) {
				t.Errorf("got %q after %s at hop %d, want b, with a pause at %d", addr, pause, i, maxHops)
			}
		}
	})
}
