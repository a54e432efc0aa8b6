package sandbox

import (
	"strings"
	"testing"
)

func TestHasWork(t *testing.T) {
	for _, c := range []struct {
		process Process
		command string
		want    bool
	}{
		{Process{State: "S"}, "sleep 9", true},
		{Process{State: "Z", Threads: 1}, "[sleep]", false},
		{Process{State: "Z", Threads: 2}, "[java]", true}, // Only its first thread has ended.
		{Process{State: "S", OnStart: true}, "httpd -f", false},
		{Process{State: "S"}, "/helper watch /tmp", false},
		{Process{State: "S", PID: 8, Group: 7}, "python3 -I - ecs-interpreter", false},
		{Process{State: "S", PID: 9, Group: 9}, "python3 - ecs-kernel", false},
		{Process{State: "S", PID: 10, Group: 9}, "python3 - ecs-kernel", true},
		{Process{State: "S"}, "", true},
	} {
		c.process.Argv = strings.Fields(c.command)
		if got := HasWork([]Process{c.process}, "/helper"); got != c.want {
			t.Errorf("%+v: got %v", c.process, got)
		}
	}
}
