package agent

import "time"

// These constants repeat unexported limits of the agent's subpackages, for the tests that run a whole agent.
const (
	// Package runner:
	runningAfter     = 500 * time.Millisecond
	resultWriteDelay = 50 * time.Millisecond
	startTimeout     = time.Minute
	confirmTimeout   = 30 * time.Second
	removeRetryLimit = 10 * time.Minute
	longestPause     = 10 * time.Second
	collectTimeout   = 30 * time.Second
	collectWait      = 45 * time.Second
	collectSlots     = 4
	sigkilled        = 137

	// Package session:
	resendAfter  = 5 * time.Second
	silence      = 2 * time.Second
	askEvery     = 500 * time.Millisecond
	askTimeout   = time.Second
	firstRetry   = 50 * time.Millisecond
	lateCeiling  = 2 * time.Second
	refusedPause = 5 * time.Second

	// Package health:
	probeEvery   = 5 * time.Second
	probeTimeout = 5 * time.Second
	probePause   = time.Second
	slowProbes   = 2
	imagesEvery  = 30 * time.Second
	imagesPause  = 5 * time.Second

	// Package lease:
	watchEvery = 250 * time.Millisecond

	// Package files:
	diskFullTimeout = time.Minute
)
