package main

import (
	"testing"

	"ecs/test/harness/flags"
)

func TestReleasedFlagsStay(t *testing.T) {
	flags.Check(t, "ecs-control", flags.Daemon("ecs-control", program().Flags()))
}

func TestDocumentedLimitsAreTheDefaults(t *testing.T) {
	flags.CheckLimits(t, program().Flags())
}
