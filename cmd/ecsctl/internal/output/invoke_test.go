package output_test

import (
	"ecs/cmd/ecsctl/about"
	"ecs/cmd/ecsctl/internal/cli/clitest"
	"ecs/cmd/ecsctl/run"
	"ecs/cmd/ecsctl/tasks"
)

var invoke = clitest.Commands(run.Command, run.Attach, tasks.Logs, tasks.PS, tasks.Stop, about.Version)
