//go:build race

package state_test

// The model test has no concurrency, and takes ten times as long with the race detector. The run without
// it has all seeds.
const defaultSeeds = 2
