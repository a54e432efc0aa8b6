package codec

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"ecs/control/codec/strictjson"
	"ecs/internal/task"
)

// FuzzRequest checks that no body makes the parsers panic, and that accepted values are
// within their limits.
func FuzzRequest(f *testing.F) {
	f.Add([]byte(`{"image":"busybox:1","command":["a"],"env":["A=b"],"resources":{"cpu":0.5,"memory":"1GiB","pids":5},"timeouts":{"run":"5s"}}`))
	f.Add([]byte(`{"docker_image":"busybox","tag":"1","cmd":["a"],"creds":{"username":"u","password":"p"}}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		if r, err := ParseTask(body); err == nil {
			s := r.Spec.WithDefaults(task.V2, false)
			if s.Resources.MilliCPU <= 0 || s.Resources.Memory < task.MinMemory || s.Resources.Pids < 1 || s.Timeouts.Run <= 0 || s.MaxOutput <= 0 || s.MaxOutputs < 0 {
				t.Errorf("%q: accepted %+v", body, s)
			}
		}
		for _, separate := range []bool{false, true} {
			if r, err := ParseTaskV1(body, separate); err == nil && (len(r.Spec.Command) == 0 || !strings.Contains(r.Spec.Image, ":")) {
				t.Errorf("%q: accepted %+v", body, r.Spec)
			}
		}
	})
}

func TestFaultsAreBounded(t *testing.T) {
	body := `{"image":"busybox:1"`
	for i := range 1000 {
		body += fmt.Sprintf(`,"x%d":1`, i)
	}
	_, err := ParseTask([]byte(body + "}"))
	var e *task.Error
	if !errors.As(err, &e) || len(e.Faults) != strictjson.MaxFaults || !strings.Contains(e.Message, "first 100") {
		t.Errorf("got %d faults, %q, want %d and a message that there are more", len(e.Faults), e.Message, strictjson.MaxFaults)
	}
}

func TestArgumentsAreBoundedTogether(t *testing.T) {
	f := new(strictjson.Faults)
	list := make([]string, 20)
	for i := range list {
		list[i] = strings.Repeat("x", 100_000)
	}
	checkTotal(f, list[:10], list[10:])
	if len(f.List) != 1 || f.List[0].Code != task.CodeTooLarge {
		t.Errorf("got %+v, want 2 MB refused", f.List)
	}
}

// The hashes of these forms are stored with tasks of released versions.
func TestTheCanonicalFormWithoutADigestStays(t *testing.T) {
	r, err := ParseTask([]byte(`{"image":"a:1", "await_files":true}`))
	if want := "v2\n" + `{"await_files":true,"image":"a:1",}`; err != nil || string(r.Canonical()) != want {
		t.Errorf("got %q, %v, want %q", r.Canonical(), err, want)
	}
}

// FuzzParseKey checks that every accepted key is within its limits.
