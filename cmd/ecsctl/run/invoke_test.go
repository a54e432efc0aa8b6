package run

import (
	"ecs/cmd/ecsctl/cli/clitest"
	"ecs/cmd/ecsctl/tasks"
)

var invoke = clitest.Commands(Command, Attach, tasks.Command)
