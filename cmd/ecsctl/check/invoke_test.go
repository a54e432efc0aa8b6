package check

import (
	"ecs/cmd/ecsctl/cli/clitest"
)

var invoke = clitest.Commands(Load)
