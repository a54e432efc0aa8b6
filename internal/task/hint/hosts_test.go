package hint

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"ecs/proto/api"
)

func TestEachRefusalHasItsOwnRemedy(t *testing.T) {
	for reason, want := range map[string]string{
		api.RefusedNotListed: "adding --allow-host a.test:22", api.RefusedNoName: "adding --allow-host a.test:22",
		api.RefusedDeniedAddress: "egress_allow", api.RefusedTooManyConnections: "fewer connections", "of a later version": "another host",
		api.RefusedNoSecret: "ecsctl secrets ls", api.RefusedNotTrusted: "/.ecs/ca.pem", api.RefusedBadCertificate: "hosts_ca_file",
		api.RefusedNoSuchHost: "spelling", api.RefusedDNSFailed: "hosts_dns", api.RefusedByHost: "the port",
		api.RefusedTimedOut: "firewall", api.RefusedUnreachable: "firewall", api.RefusedLocalAddress: "another machine",
	} {
		failed := &api.Task{Outcome: api.OutcomeExited, ExitCode: new(6), Spec: api.Spec{Network: "hosts"},
			RefusedHosts: []api.RefusedHost{{Host: "a.test:22", Reason: reason}}}
		if got := For(failed, []byte("could not resolve host; network unreachable")); len(got) != 1 || !strings.Contains(got[0].Flag, want) {
			t.Errorf("%s: got %q, want only %q", reason, got, want)
		}
		lack := ForRefusals(failed.RefusedHosts)[0]
		if allows := strings.Contains(want, "--allow-host"); allows != (lack.Of == HostEntries) || allows != (len(lack.Hosts) > 0) {
			t.Errorf("%s: got %+v, want advice to allow the host: %t", reason, lack, allows)
		}
	}
}

func TestAHintNamesTheLatestOfManyHosts(t *testing.T) {
	var refused []api.RefusedHost
	for i := range 20 {
		refused = append(refused, api.RefusedHost{Host: fmt.Sprintf("h%d.test", i), Reason: api.RefusedNotListed})
	}
	if got := ForRefusals(refused); len(got) != 1 || len(got[0].Hosts) != maxNamed || !strings.Contains(got[0].Why, "h19.test and at least 12 more") {
		t.Errorf("got %v", got)
	}
}

func FuzzAdviceAllowsOnlyOneHost(f *testing.F) {
	for _, seed := range []string{"a.test", "192.0.2.1:22", "*", "*.test", "0.0.0.0/0", "a.test:*", "a,b", "$(id)", "a\n", "--close"} {
		f.Add(seed)
	}
	harmless := regexp.MustCompile(`^adding --allow-host \w[\w.-]*(:\d+)?$`)
	f.Fuzz(func(t *testing.T, host string) {
		for _, l := range ForRefusals([]api.RefusedHost{{Host: host, Reason: api.RefusedNotListed}}) {
			if !harmless.MatchString(l.Flag) {
				t.Errorf("got %q", l.Flag)
			}
		}
	})
}
