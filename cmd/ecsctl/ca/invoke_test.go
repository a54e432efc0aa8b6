package ca

import (
	"ecs/cmd/ecsctl/internal/cli/clitest"
)

var invoke = clitest.Commands(Command)
