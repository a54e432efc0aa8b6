package signals

import (
	"syscall"
	"testing"
)

func TestParse(t *testing.T) {
	for text, want := range map[string]syscall.Signal{
		"TERM": 15, "SIGTERM": 15, "sigquit": 3, "15": 15, "9": 9, "WINCH": 28,
		"SIGRTMIN+3": 37, "RTMIN": 34, "rtmax": 64, "SIGRTMAX-2": 62, "37": 37, "64": 64,
		"": 0, "0": 0, "-1": 0, "65": 0, "SIG": 0, "SIGNOTHING": 0, "TERM ": 0, "RTMIN3": 0, "RTMIN+x": 0, "RTMIN+31": 0, "RTMAX+1": 0, "RTMIN-1": 0, "RTMIN+": 0,
	} {
		got, ok := Parse(text)
		if ok != (want != 0) || ok && got != want {
			t.Errorf("%q: got %d, %t, want %d", text, got, ok, want)
		}
	}
}

// FuzzParse checks that every name that is accepted means a signal that can be sent, and
// that its own name means the same.
func FuzzParse(f *testing.F) {
	for _, text := range []string{"SIGTERM", "rtmin+3", "15", "SIG"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		s, ok := Parse(text)
		if !ok {
			return
		}
		if s < 1 || s > lastRealTime {
			t.Fatalf("%q: got %d", text, s)
		}
		if again, ok := Parse(Name(s)); !ok || again != s {
			t.Errorf("%q is %d, whose name %s is %d, %t", text, s, Name(s), again, ok)
		}
	})
}
