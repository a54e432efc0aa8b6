package main

import (
	"testing"

	"ecs/test/harness/flags"
)

func TestReleasedFlagsStay(t *testing.T) {
	flags.Check(t, "ecs-agent", flags.Daemon("ecs-agent", program().Flags()))
}

func TestDocumentedLimitsAreTheDefaults(t *testing.T) {
	flags.CheckLimits(t, program().Flags())
}
