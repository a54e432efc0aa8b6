package server_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"ecs/agent/runtime"
	"ecs/agent/server"
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

// busy is a fake container that has kept a constant number of cores busy since its start.
type busy struct {
	runtime.Container
	cores   float64
	started time.Time
}

func (b busy) Stats(context.Context) runtime.Stats {
	return runtime.Stats{CPU: time.Duration(b.cores * float64(time.Since(b.started)))}
}

func (busy) DiskUse(context.Context, task.AttemptID) (runtime.Written, int64) {
	return runtime.Written{}, 0
}

func TestCPUIsWhatWasUsedInTheLastSecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		asked := time.Now()
		containers := server.NewContainers(func() (map[task.AttemptID]server.Program, error) {
			program := func(cores float64, started time.Duration) server.Program {
				return server.Program{Spec: new(task.Spec), Disk: busy{}, Container: busy{cores: cores, started: asked.Add(started)}}
			}
			all := map[task.AttemptID]server.Program{{Task: "old"}: program(1.5, -time.Hour)}
			if time.Since(asked) == 0 {
				all[task.AttemptID{Task: "ended"}] = program(1, -time.Hour)
			} else {
				all[task.AttemptID{Task: "new"}] = program(1, 750*time.Millisecond)
			}
			return all, nil
		})
		answer, err := containers.List(t.Context(), new(ecsv1.ContainersRequest))
		got := map[string]int64{}
		for _, c := range answer.GetContainers() {
			got[c.GetToken().GetTask()] = c.GetMilliCpu()
		}
		if err != nil || len(got) != 2 || got["old"] != 1500 || got["new"] != 250 {
			t.Errorf("got %v and %v, want 1500 for the old one and 250 for the new one", got, err)
		}
	})
}
