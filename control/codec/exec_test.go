package codec

import (
	"errors"
	"strings"
	"testing"
	"time"

	"ecs/internal/task"
)

func TestExecAndIdleRefuseWhatConflictsWithThem(t *testing.T) {
	for members, pointer := range map[string]string{
		`"exec":true,"command":["a"],"tty":true,"retry":{"program":1}`:      "",
		`"exec":true,"resources":{"memory":"32MiB","pids":32}`:              "",
		`"exec":false,"idle":false,"resources":{"memory":"8MiB","pids":1}`:  "",
		`"idle":true,"exec":true,"delivery":"at_most_once","entrypoint":[]`: "",
		`"idle":true,"retry":{"infrastructure":0},"await_files":true`:       "",
		`"exec":"yes"`: "/exec",
		`"exec":true,"resources":{"memory":"31MiB"}`: "/resources/memory",
		`"idle":true,"resources":{"pids":31}`:        "/resources/pids",
		`"idle":true,"exec":false`:                   "/exec",
		`"idle":true,"command":["a"]`:                "/command",
		`"idle":true,"entrypoint":["a"]`:             "/entrypoint",
		`"idle":true,"stdin":"a"`:                    "/stdin",
		`"idle":true,"open_stdin":true`:              "/open_stdin",
		`"idle":true,"tty":true`:                     "/tty",
		`"idle":true,"delivery":"at_least_once"`:     "/delivery",
		`"idle":true,"retry":{"program":1}`:          "/retry",
		`"idle":true,"retry":{"infrastructure":1}`:   "/retry",
	} {
		_, err := ParseTask([]byte(`{"image":"busybox:1",` + members + `}`))
		refusal, refused := errors.AsType[*task.Error](err)
		if refused != (pointer != "") || refused && (len(refusal.Faults) != 1 || refusal.Faults[0].Pointer != pointer) {
			t.Errorf("%s: got %v, want a fault at %q", members, err, pointer)
		}
	}
	if _, err := ParseBatchHead([]byte(`{"task":{"image":"busybox:1","idle":true}}`)); err == nil || !strings.Contains(err.Error(), "/task/idle is not possible in a batch") {
		t.Errorf("idle in a batch: got %v", err)
	}
}

// FuzzDeadline checks that an accepted time is within its limits.
func FuzzDeadline(f *testing.F) {
	for _, body := range []string{`{"in":"10m"}`, `{"in":"0s"}`, `{"in":"-1s"}`, `{"in":"169h"}`, `{"in":null}`, `{"in":5}`, `{}`, `[]`, ``} {
		f.Add([]byte(body))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		if in, err := ParseDeadline(body); err == nil && (in < time.Millisecond || in > task.MaxTimeout) {
			t.Errorf("%q: accepted %v", body, in)
		}
	})
}
