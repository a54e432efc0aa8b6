package run

import (
	"slices"
	"strings"
	"testing"

	"ecs/cmd/ecsctl/internal/cli/clitest"
	"ecs/proto/api"
)

func TestFlagsForPortsMakeATaskAcceptCommands(t *testing.T) {
	s := clitest.NewService(t)
	_, stderr, _ := invoke.Run(s, "run", "--public-port", "80,81", "--public-port", "all", "--port-host", "localhost:${PORT}", "busybox")
	if len(s.Submitted) != 1 {
		t.Fatalf("nothing was submitted: %s", stderr)
	}
	if got := s.Submitted[0]; !got.Exec || !slices.Equal(got.PublicPorts, []int{80, 81, api.AllPorts}) || got.PortHost != "localhost:${PORT}" {
		t.Errorf("got %+v", got)
	}
}

func TestAFlagThatTheClusterLacksAsksForAnUpgrade(t *testing.T) {
	err := ByFlags(&api.Problem{Errors: []api.Fault{{Pointer: "/public_ports", Detail: "is not a known member of this request"}}})
	if !strings.HasPrefix(err.Error(), "--public-port: the cluster is too old") {
		t.Errorf("got %v", err)
	}
}

func FuzzOnlyTheWordAllOpensAllPorts(f *testing.F) {
	for _, seed := range []string{"80", "all", "0", "00", "65536", "-1", "80:80", ""} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, value string) {
		if ports, _ := parsePublicPorts([]string{value}); slices.Contains(ports, api.AllPorts) != strings.EqualFold(value, "all") {
			t.Errorf("%q is %v", value, ports)
		}
	})
}
