package run

import (
	"ecs/cmd/ecsctl/internal/cli/clitest"
	"ecs/cmd/ecsctl/tasks"
)

var invoke = clitest.Commands(Command, Attach, tasks.Command)
