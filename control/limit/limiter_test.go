package limit

import (
	"fmt"
	"testing"
	"time"
)

func TestLimiterForgetsTheLeastRecentlySeenCaller(t *testing.T) {
	l := New(3)
	now := time.Now()
	names := [2]string{"rate", "at once"}
	one := Bound{Rate: 0.001, Burst: 1, AtOnce: 1}
	end, err := l.Take("busy", one, names, now)
	if err != nil {
		t.Fatal(err)
	}
	for i := range 100 {
		e, err := l.Take(fmt.Sprint(i), one, names, now)
		if err != nil {
			t.Fatal(err)
		}
		e()
	}
	if len(l.known) > 3 || l.order.Len() != len(l.known) {
		t.Errorf("%d callers are remembered, want 3", len(l.known))
	}
	if _, err := l.Take("busy", one, names, now); err == nil {
		t.Error("a caller with a request in progress was forgotten")
	}
	end()
	if _, err := l.Take("99", one, names, now); err == nil {
		t.Error("the most recently seen caller was forgotten")
	}
	if _, err := l.Take("99", one, names, now.Add(time.Hour)); err != nil {
		t.Errorf("the bucket was not refilled: %v", err)
	}
}
