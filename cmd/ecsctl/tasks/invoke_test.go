package tasks

import (
	"ecs/cmd/ecsctl/cli/clitest"
)

var invoke = clitest.Commands(Command, Logs, PS, Stop, Kill, Inspect, Wait, Network)
