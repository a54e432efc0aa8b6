//go:build ecs_next_rules

package version

// Log is an artificial next version without changes, for tests of upgrades.
const Log = 8
