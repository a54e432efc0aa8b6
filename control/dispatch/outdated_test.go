package dispatch

import (
	"strings"
	"testing"

	"ecs/internal/version"
	ecsv1 "ecs/proto/ecs/v1"
)

func TestAgentsOfOtherVersionsAreAcceptedWithinBounds(t *testing.T) {
	for announced, older := range map[uint32]string{
		version.FirstReleasedLog - 1: "newer version on the agent",
		0:                            "", // an agent of release 1.0.0 announces none
		version.FirstReleasedLog:     "",
		version.Log:                  "",
		version.Log + 1:              "",
		version.Log + 2:              "newer version on the control nodes",
	} {
		why := outdated(&ecsv1.Hello{Node: &ecsv1.Node{Version: "v-agent"}, Rules: announced})
		if older == "" && why != "" || !strings.Contains(why, older) || why != "" && !strings.Contains(why, "v-agent") {
			t.Errorf("log version %d: got %q, want a refusal with %q", announced, why, older)
		}
	}
}
