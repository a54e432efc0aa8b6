package main

import (
	"testing"

	"ecs/test/chaos/check"
)

func TestAlarmsAreRecognized(t *testing.T) {
	for line, want := range map[string]string{
		"panic: runtime error: index out of range":                       check.Panicked,
		"fatal error: fault":                                             check.Panicked,
		`level=WARN msg="http: panic serving 10.0.0.1:1: x"`:             check.Panicked,
		`level=ERROR msg="its state differs from that of the majority"`:  check.Differed,
		`level=ERROR err="data/raft/wal/1.wal is damaged: bad checksum"`: check.FoundDamage,
		`level=INFO msg="task finished"`:                                 "",
	} {
		if got := alarmOf(line, true); got != want {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
}
