package main

import (
	"testing"

	"ecs/test/harness/flags"
)

func TestReleasedFlagsStay(t *testing.T) {
	flags.Check(t, "ecs-fence", flags.Daemon("ecs-fence", program().Flags()))
}
