package doctor

import (
	"fmt"
	"regexp"
	"testing"

	"ecs/proto/api"
)

func TestDoctorSaysWhichPrivateNetworksAreOpen(t *testing.T) {
	for policy, want := range map[string]string{
		"":                                  "warning .* Upgrade the agent",
		"allow=":                            "warning .* may reach private networks.* Upgrade the agent",
		"allow= deny=12.0.0.1":              "warning .* may reach private networks.* Upgrade the agent",
		"allow=none deny=12.0.0.1":          "ok .*on a1, a2, tasks reach no private network }",
		"allow=10.2.0.0/16 hosts=10.3.0.1":  "ok .* except 10.2.0.0/16 .* allowlists may lead to 10.3.0.1/32",
		"allow=10.0.0.0/8":                  "warning .* may reach the control nodes at 10.1.0.5 Name only",
		"allow=10.0.0.0/8 deny=10.1.0.0/24": "ok .* except 10.0.0.0/8",
		"allow=10.1.0.5":                    "ok .* except 10.1.0.5/32",
	} {
		has := map[string]string{"egress": "true", "egress_policy": policy}
		found := privateNetworks([]api.Node{{Name: "a1", Attributes: has}, {Name: "a2", Attributes: has}, {Name: "gone", Status: "left", Attributes: has}, {Name: "offline"}},
			[]api.Voter{{Addr: "10.1.0.5:7449"}, {Addr: "12.0.0.5:7449"}, {Addr: "c3.example:7449"}})
		if len(found) != 1 || !regexp.MustCompile(want).MatchString(fmt.Sprint(found)) {
			t.Errorf("%q: got %v, want %q", policy, found, want)
		}
	}
}
