//go:build full

package machines

import (
	"fmt"
	"testing"

	"google.golang.org/api/compute/v1"

	gcefake "ecs/test/fake/gce"
)

func TestFirewallRulesAndOtherHosts(t *testing.T) {
	c := newCloud(t)
	server, client := start(t, c, "server").NetworkInterfaces[0].NetworkIP, start(t, c, "client").NetworkInterfaces[0].NetworkIP
	run := func(script string) (string, error) { return c.Machine("client").Run(t.Context(), script) }
	reaches := func() bool {
		_, err := run("curl --silent --connect-timeout 1 http://" + server + "/name")
		return err == nil
	}
	until(t, "the server answers", reaches)

	ports := func(ports string) []*compute.FirewallAllowed {
		return []*compute.FirewallAllowed{{IPProtocol: "icmp"}, {IPProtocol: "tcp", Ports: []string{ports}}}
	}
	peer := gcefake.Ingress{Protocols: ports("79-81"), Peers: []string{client}}
	for _, step := range []struct {
		name  string
		rules []gcefake.Ingress
		want  bool
	}{
		{"no rule", nil, false},
		{"a rule for the peer", []gcefake.Ingress{peer}, true},
		{"another port", []gcefake.Ingress{{Protocols: ports("443"), Peers: []string{client}}}, false},
		{"another range", []gcefake.Ingress{{Protocols: ports("80"), Ranges: []string{"192.0.2.0/24"}}}, false},
		{"an earlier denial", []gcefake.Ingress{{Deny: true, Protocols: ports("80"), Ranges: []string{c.Range()}}, peer}, false},
	} {
		c.Filter(t.Context(), map[string][]gcefake.Ingress{"server": step.rules, "client": nil})
		if got := reaches(); got != step.want {
			t.Errorf("with %s, the client reaches the server: %v", step.name, got)
		}
	}

	database, err := c.AddHost(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if got, err := run(fmt.Sprintf("bash -c 'cat </dev/tcp/%s/5432'", database)); err != nil || got != HostGreeting {
		t.Errorf("the other host: got %q, %v", got, err)
	}
}
