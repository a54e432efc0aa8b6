//go:build ecs_next_log_version

package version

// Log is an artificial next version without changes, for tests of upgrades.
const Log = 12
