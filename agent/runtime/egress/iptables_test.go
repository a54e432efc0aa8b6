//go:build engine || full

package egress

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
)

func TestExceptionStaysAboveALaterRule(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("changing the firewall needs root")
	}
	chain := fmt.Sprintf("ECS-TEST-%d", os.Getpid())
	if _, err := tables(t.Context(), "iptables", "-N", chain); err != nil {
		t.Fatal(err)
	}
	defer exec.Command("iptables", "-w", "5", "-X", chain).Run()
	defer exec.Command("iptables", "-w", "5", "-F", chain).Run()
	first := rule{program: "iptables", chain: chain, match: []string{"-d", "203.0.113.0/26", "-j", "REJECT"}}
	later := rule{program: "iptables", chain: chain, match: []string{"-d", "203.0.113.64/26", "-j", "REJECT"}}
	open := rule{program: "iptables", chain: chain, match: []string{"-d", "203.0.113.65/32", "-j", "RETURN"}, exception: true}
	for _, rules := range [][]rule{{first, open}, {first, later, open}, {first, later, open}} {
		if err := ensureRules(t.Context(), rules); err != nil {
			t.Fatal(err)
		}
		list, err := tables(t.Context(), "iptables", "-S", chain)
		if err != nil {
			t.Fatal(err)
		}
		lines := strings.Split(strings.TrimSpace(list), "\n")[1:]
		if len(lines) != len(rules) || !strings.HasSuffix(lines[0], "RETURN") {
			t.Errorf("got %q, want %d with the exception first", lines, len(rules))
		}
	}
}
