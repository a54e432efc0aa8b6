package tasks

import (
	"ecs/cmd/ecsctl/internal/cli/clitest"
)

var invoke = clitest.Commands(Command, Logs, PS, Stop, Kill, Inspect, Wait, Network)
