package egress

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"time"

	"ecs/internal/cloudaddr"
)

// tablesCall is the time limit of one iptables command, which may have to wait for
// the lock of the tables.
const tablesCall = 10 * time.Second

// Chains of the table "filter". The engine provides chainUser for other programs' rules,
// except when it uses nftables.
const (
	chainInput   = "INPUT"
	chainForward = "FORWARD"
	chainUser    = "DOCKER-USER"
)

// rule is one firewall rule. New rules are inserted at the top of their chain.
type rule struct {
	program string // iptables or ip6tables
	chain   string
	match   []string
	// optional: a failure to add the rule is ignored, as the hosts are blocked without
	// it.
	optional bool
	// exception: the rule accepts packets that another rule of its chain rejects.
	exception bool
}

// ensureRules adds missing rules. If it adds a rule, it also moves the exceptions of that
// chain above it.
func ensureRules(ctx context.Context, rules []rule) error {
	renewed := map[string]bool{} // chains with a new rule
	for _, r := range rules {
		at := r.program + " " + r.chain
		_, err := tables(ctx, r.program, append([]string{"-C", r.chain}, r.match...)...)
		if err == nil {
			if !r.exception || !renewed[at] {
				continue
			}
			if _, err := tables(ctx, r.program, append([]string{"-D", r.chain}, r.match...)...); err != nil {
				return err
			}
		}
		_, err = tables(ctx, r.program, append([]string{"-I", r.chain, "1"}, r.match...)...)
		if err != nil && !r.optional {
			return err
		}
		renewed[at] = true
	}
	return nil
}

// filter is what a cluster's firewall rules depend on.
type filter struct {
	cluster string
	forward string              // the chain that forwarded packets pass
	denied  []netip.Prefix      // in addition to cloudaddr.Networks
	servers []netip.Addr        // name servers that tasks use
	own     map[netip.Addr]bool // this machine's addresses
}

// rules returns the firewall rules of a bridge. Each is inserted at the top, so the last
// one is checked first.
//
// Forwarded packets pass the forward chain before the engine's own rules. Packets to any
// of this machine's addresses pass INPUT. A name server can be this machine or have a
// denied address; in a cloud it can have a metadata address. Then port 53 stays open, or
// tasks could not resolve names.
func (f filter) rules(bridge string) []rule {
	mark := []string{"-m", "comment", "--comment", ruleComment(f.cluster)}
	on := func(match ...string) []string { return append(append([]string{"-i", bridge}, match...), mark...) }
	rules := []rule{
		{program: "iptables", chain: chainInput, match: append(on(), "-j", "REJECT")},
		// Tasks have no IPv6, unless one with more capabilities enables it.
		{program: "ip6tables", chain: chainInput, match: append(on(), "-j", "REJECT"), optional: true},
	}
	denied := append(cloudaddr.Networks(), f.denied...)
	for _, d := range denied {
		rules = append(rules, rule{program: "iptables", chain: f.forward, match: append(on("-d", d.String()), "-j", "REJECT")})
	}
	servers := slices.SortedFunc(slices.Values(f.servers), netip.Addr.Compare)
	for _, server := range slices.Compact(servers) {
		chain := f.forward
		if f.own[server] {
			chain = chainInput
		} else if !slices.ContainsFunc(denied, func(d netip.Prefix) bool { return d.Contains(server) }) {
			continue
		}
		if !server.Is4() || server.IsLoopback() {
			continue // tasks don't send queries there
		}
		// RETURN in a built-in chain would apply its policy and skip the machine's other
		// rules, which might accept the packet. So there it is ACCEPT.
		target := "ACCEPT"
		if chain == chainUser {
			target = "RETURN"
		}
		for _, proto := range []string{"udp", "tcp"} {
			rules = append(rules, rule{program: "iptables", chain: chain, exception: true,
				match: append(on("-d", server.String()+"/32", "-p", proto, "--dport", "53"), "-j", target)})
		}
	}
	return rules
}

// ruleMark is the prefix of the comment of all our rules.
const ruleMark = "ecs.cluster="

// ruleComment is the comment of all rules of a cluster. It contains no character that
// iptables would quote.
func ruleComment(cluster string) string {
	plain := strings.Map(func(c rune) rune {
		switch {
		case c >= 'a' && c <= 'z', c >= 'A' && c <= 'Z', c >= '0' && c <= '9', c == '-', c == '.':
			return c
		}
		return '_'
	}, cluster)
	return ruleMark + plain
}

// removeRules removes all rules of a cluster, or only those of one bridge if it is not
// empty, and returns how many there were.
func removeRules(ctx context.Context, cluster, bridge string) (int, error) {
	removed := 0
	var errs []error
	for _, at := range []struct{ program, chain string }{{"iptables", chainInput}, {"ip6tables", chainInput}, {"iptables", chainUser}, {"iptables", chainForward}} {
		list, err := tables(ctx, at.program, "-S", at.chain)
		if err != nil {
			continue // without the program or chain there are no rules
		}
		for _, words := range rulesMarked(list, ruleComment(cluster)) {
			if bridge != "" && !slices.Contains(words, bridge) {
				continue
			}
			if _, err := tables(ctx, at.program, append([]string{"-D"}, words...)...); err != nil {
				errs = append(errs, err)
				continue
			}
			removed++
		}
	}
	return removed, errors.Join(errs...)
}

// rulesMarked returns the rules with this comment in a listing, as arguments that delete
// them.
func rulesMarked(listing, comment string) [][]string {
	var found [][]string
	for line := range strings.Lines(listing) {
		words := strings.Fields(line)
		if len(words) < 2 || words[0] != "-A" {
			continue
		}
		for i, w := range words[:len(words)-1] {
			if w == "--comment" && strings.Trim(words[i+1], `"`) == comment {
				words[i+1] = comment
				found = append(found, words[1:])
				break
			}
		}
	}
	return found
}

// tables runs an iptables command and returns its output.
func tables(ctx context.Context, program string, args ...string) (string, error) {
	return command(ctx, program, append([]string{"-w", "5"}, args...)...)
}

// command runs a program that manages the firewall and returns its output.
func command(ctx context.Context, program string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, tablesCall)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	var out, errOut bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errOut
	if err := cmd.Run(); err != nil {
		why, _, _ := strings.Cut(strings.TrimSpace(errOut.String()), "\n")
		return "", fmt.Errorf("%s %s: %w: %s", program, strings.Join(args, " "), err, why)
	}
	return out.String(), nil
}
