package upgrade

import (
	"strings"
	"testing"

	"ecs/internal/task"
)

func TestOptionsWaitForTheirLogVersion(t *testing.T) {
	for option, s := range map[string]task.Spec{
		"resources.shm":  {Resources: task.Resources{Shm: 1}},
		"resources.disk": {Resources: task.Resources{Disk: 1}},
		"priority":       {Priority: 1},
		"ulimits":        {Ulimits: []task.Ulimit{{Name: "core"}}},
	} {
		if err := CheckOptions(&s, 4); err == nil || !strings.HasPrefix(err.Error(), option+" needs a log version") {
			t.Errorf("%s with log version 4: got %v, want it refused by name", option, err)
		}
		if err := CheckOptions(&s, 5); err != nil {
			t.Errorf("%s with log version 5: got %v", option, err)
		}
	}
	for logVersion, want := range map[uint32]task.TTYSize{4: {}, 5: {Rows: 50, Cols: 100}} {
		s := task.Spec{TTY: true, TTYSize: task.TTYSize{Rows: 50, Cols: 100}, AwaitReader: true}
		if err := CheckOptions(&s, logVersion); err != nil || s.TTYSize != want || s.AwaitReader != (logVersion == 5) {
			t.Errorf("a terminal's size and a reader with log version %d: got %+v, %v, %v, want %+v", logVersion, s.TTYSize, s.AwaitReader, err, want)
		}
	}
	for option, s := range map[string]task.Spec{"pull": {Pull: task.PullNever}, "files_tar": {FilesTarSize: 1}, "max_outputs": {MaxOutputs: 1 << 20},
		"exec": {Exec: true}, "idle": {Exec: true, Idle: true}} {
		if err := CheckOptions(&s, 6); err == nil || !strings.HasPrefix(err.Error(), option+" needs a log version") {
			t.Errorf("%s with log version 6: got %v, want it refused by name", option, err)
		}
		if err := CheckOptions(&s, 7); err != nil {
			t.Errorf("%s with log version 7: got %v", option, err)
		}
	}
	if err := CheckOptions(&task.Spec{CapAdd: []string{"KILL"}}, 2); err != nil {
		t.Errorf("old options: got %v", err)
	}
}

func TestSmallerReservationsNeedTheirLogVersion(t *testing.T) {
	for logVersion, pids := range map[uint32]int64{7: 256, 8: 20} {
		s := task.Spec{Idle: true}.WithDefaults(task.V2, false)
		if err := CheckOptions(&s, logVersion); err != nil || s.Resources.Reserved().Pids != pids {
			t.Errorf("log version %d: got %+v and %v", logVersion, s.Resources, err)
		}
		s.Resources.MemoryReservation = 8 << 20
		if err := CheckOptions(&s, logVersion); (err == nil) != (logVersion == 8) {
			t.Errorf("log version %d, with less memory: got %v", logVersion, err)
		}
	}
}
