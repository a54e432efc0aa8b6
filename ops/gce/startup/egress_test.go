package startup

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestAnInstanceDeniesTheNetworksOfItsMetadataToo(t *testing.T) {
	for allowed, want := range map[string]string{"": "egress_deny: - 11.0.0.0/20 - 10.0.0.0/8",
		"10.1.0.1": "egress_deny: - 11.0.0.0/20 gossip"} {
		attributes := map[string]string{"ecs-cluster": "prod", "ecs-role": "agent", "ecs-egress-allow": allowed,
			"ecs-egress-deny": "11.0.0.0/20"}
		in := onInstance(t, attributes, nil, nil)
		_, errWrite := in.writeAgent()
		text, errRead := os.ReadFile(filepath.Join(in.etc, "agent.yaml"))
		got := strings.Join(strings.Fields(string(text)), " ")
		if err := cmp.Or(errWrite, errRead); err != nil || !strings.Contains(got, want) {
			t.Errorf("got %q, %v, want %q", got, err, want)
		}
	}
}

func TestAnInstanceDeniesPrivateNetworksUnlessSomeAreAllowed(t *testing.T) {
	for allowed, want := range map[string]string{"": "egress_deny: - 10.0.0.0/8", "10.1.0.1,192.168.0.0/16": "egress_allow: - 10.1.0.1 - 192.168.0.0/16"} {
		in := onInstance(t, map[string]string{"ecs-cluster": "prod", "ecs-role": "agent", "ecs-egress-allow": allowed}, nil, nil)
		_, errWrite := in.writeAgent()
		text, errRead := os.ReadFile(filepath.Join(in.etc, "agent.yaml"))
		got := strings.Join(strings.Fields(string(text)), " ")
		if err := cmp.Or(errWrite, errRead); err != nil || !strings.Contains(got, want) || strings.Count(got, "egress_") != 1 {
			t.Errorf("got %q, %v, want only %q", got, err, want)
		}
	}
}
