//go:build race

package state_test

// The model test has no concurrency, and takes ten times as long with the race detector. So it runs only
// two seeds here. test/run also runs all eight without the detector.
const defaultSeeds = 2
