package keys

import (
	"encoding/json"
	"strings"
	"testing"

	"ecs/cmd/ecsctl/internal/cli/clitest"
	"ecs/proto/api"
)

func TestChangingTheIsolationSaysWhatFollows(t *testing.T) {
	gVisor := map[string]string{"gvisor": "true"}
	const warning = "no node offers gVisor"
	for _, c := range []struct {
		value, sent, says string
		node              api.Node
		warns             bool
	}{
		{"gvisor", `{"isolation":"gvisor"}`, "running tasks continue", api.Node{Attributes: gVisor}, false},
		{"gvisor", `{"isolation":"gvisor"}`, "isolation=gvisor", api.Node{}, true},
		{"gvisor", `{"isolation":"gvisor"}`, "--owner key", api.Node{Attributes: gVisor, Team: "other"}, true},
		{"gvisor", `{"isolation":"gvisor"}`, "paused sandboxes", api.Node{Attributes: gVisor, Status: "left"}, true},
		{"any", `{"isolation":null}`, "keep it", api.Node{}, false},
		{"default", `null`, "want gvisor, or any", api.Node{}, false},
	} {
		s := clitest.NewService(t)
		s.Nodes = []api.Node{c.node}
		out, errOut, _ := invoke.Run(s, "keys", "update", "key", "--isolation", c.value)
		sent, _ := json.Marshal(s.Changed)
		if string(sent) != c.sent || !strings.Contains(out+errOut, c.says) || strings.Contains(errOut, warning) != c.warns {
			t.Errorf("%+v: sent %s, and got %q and %q", c, sent, out, errOut)
		}
	}
}
