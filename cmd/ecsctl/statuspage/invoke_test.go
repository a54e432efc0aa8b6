package statuspage

import (
	"ecs/cmd/ecsctl/cli/clitest"
)

var invoke = clitest.Commands(Command, SLA)
