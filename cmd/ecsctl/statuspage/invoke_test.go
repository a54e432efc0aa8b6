package statuspage

import (
	"ecs/cmd/ecsctl/internal/cli/clitest"
)

var invoke = clitest.Commands(Command, SLA)
