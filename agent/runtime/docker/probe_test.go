package docker

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"ecs/agent/runtime/container"
)

func TestAFailedProbeIsRepeatedUntilItSucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		life := container.NewLifetime(nil)
		defer life.End(nil)
		var p FeatureProbe
		probes, repaired := 0, time.Now().Add(time.Hour)
		for ; time.Since(repaired) <= longestProbePause; time.Sleep(time.Second) {
			if p.Needed() {
				p.Run(t.Context(), life, func(context.Context) *ProbeResult {
					if probes++; time.Now().Before(repaired) {
						return &ProbeResult{Err: errors.New("no inodes")}
					}
					return &ProbeResult{}
				})
			}
		}
		if p.Last().Err != nil || p.Needed() || probes > 70 {
			t.Errorf("got %+v after %d probes, want a success after about one a minute", p.Last(), probes)
		}
	})
}
