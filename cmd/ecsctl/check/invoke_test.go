package check

import (
	"ecs/cmd/ecsctl/internal/cli/clitest"
)

var invoke = clitest.Commands(Load)
