//go:build ecs_next_rules

package version

// Rules is an artificial next version without changes, for tests of upgrades.
const Rules = 8
