package results_test

import (
	"ecs/cmd/ecsctl/internal/cli/clitest"
	"ecs/cmd/ecsctl/run"
	"ecs/cmd/ecsctl/tasks"
)

var invoke = clitest.Commands(run.Command, tasks.Command, tasks.Copy)
