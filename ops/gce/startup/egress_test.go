package startup

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestAnInstanceTakesTheAgentsListsFromItsMetadata(t *testing.T) {
	attributes := map[string]string{"ecs-cluster": "prod", "ecs-role": "agent", "ecs-egress-deny": "11.0.0.0/20",
		"ecs-egress-allow": "10.1.0.1,192.168.0.0/16", "ecs-local-images": "app:1,*/tools"}
	in := onInstance(t, attributes, nil, nil)
	_, errWrite := in.writeAgent()
	text, errRead := os.ReadFile(filepath.Join(in.etc, "agent.yaml"))
	if err := cmp.Or(errWrite, errRead); err != nil {
		t.Fatal(err)
	}
	got := strings.Join(strings.Fields(string(text)), " ")
	for _, want := range []string{
		"egress_allow: - 10.1.0.1 - 192.168.0.0/16 egress_deny: - 11.0.0.0/20 gossip",
		"local_images: - app:1 - '*/tools'",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("got %q, want %q in it", got, want)
		}
	}
}
