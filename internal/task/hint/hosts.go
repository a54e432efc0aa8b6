package hint

import (
	"fmt"
	"slices"
	"strings"

	"al.essio.dev/pkg/shellescape"

	"ecs/internal/hostlist"
	"ecs/proto/api"
)

// maxNamed is how many refused hosts one hint names. They are the most recent ones, at which a program gives up.
const maxNamed = 8

// ForRefusals returns one hint for each reason for which hosts were refused.
func ForRefusals(refused []api.RefusedHost) (all []Lack) {
	var reasons []string
	hosts := map[string][]string{}
	for _, r := range refused {
		// Tasks choose what they are refused, and users paste the advice, so an entry must never open more than one host.
		if !hostlist.IsOneHost(r.Host) {
			continue
		}
		if hosts[r.Reason] == nil {
			reasons = append(reasons, r.Reason)
		}
		hosts[r.Reason] = append(hosts[r.Reason], r.Host)
	}
	for _, reason := range reasons {
		all = append(all, forRefusal(reason, hosts[reason]))
	}
	return all
}

func forRefusal(reason string, hosts []string) Lack {
	named := hosts[max(0, len(hosts)-maxNamed):]
	why := "the task could not reach " + strings.Join(named, ", ")
	if more := len(hosts) - len(named); more > 0 {
		why += fmt.Sprintf(" and at least %d more", more)
	}
	why += ", because " + refusedBecause(reason)
	remedy := "another host"
	switch reason {
	case api.RefusedNotListed, api.RefusedNoName:
		field := `adding "` + strings.Join(named, `", "`) + `" to allow_hosts`
		return Lack{Hint{why, "adding " + AllowFlags(named), field}, HostEntries, named}
	case api.RefusedDeniedAddress:
		remedy = "a public host, or ask an operator about the agents' settings egress_allow and egress_deny"
	case api.RefusedLocalAddress:
		remedy = "a server on another machine"
	case api.RefusedTooManyConnections:
		remedy = "to open fewer connections at a time, and to reuse them"
	case api.RefusedBadRequest:
		remedy = "to write % in a URL's path as %25, to avoid TRACE, and to leave the header Host as the URL has it"
	case api.RefusedNoSecret:
		remedy = "`ecsctl secrets ls` to check the secret, and read the body of the response, which names the cause"
	case api.RefusedNotTrusted:
		remedy = "to make the program trust /.ecs/ca.pem, or /.ecs/ca-bundle.pem, which also has the usual authorities. Java and Chromium " +
			"ignore the variables that name these files, sudo -E keeps them, and a program that pins certificates needs a secret without hosts"
	case api.RefusedBadCertificate:
		remedy = "to have the server's certificate corrected, or ask an operator to add its private authority to the machine's trust store " +
			"or to the agents' setting hosts_ca_file"
	case api.RefusedNoSuchHost:
		remedy = "to check the spelling, or ask an operator about the agents' setting hosts_dns if the name is private"
	case api.RefusedDNSFailed:
		remedy = "again later, or ask an operator about the agents' setting hosts_dns if all names fail"
	case api.RefusedByHost:
		remedy = "again later, or check the port and that the server runs"
	case api.RefusedTimedOut, api.RefusedUnreachable:
		remedy = "again later, or check that the host is up and that no firewall blocks the node"
	}
	return Lack{Hint: Hint{why, remedy, remedy}, Of: Connections}
}

// refusedBecause returns the clause that explains a value of api.RefusedHost.Reason.
func refusedBecause(reason string) string {
	switch reason {
	case api.RefusedNotListed:
		return "its allowlist does not permit that"
	case api.RefusedNoName:
		return "the program sent no host name by HTTP or TLS, and the allowlist lacks the address"
	case api.RefusedDeniedAddress:
		return "the node denies the address, whatever the allowlist says"
	case api.RefusedLocalAddress:
		return "tasks never reach their own machine, its containers, link-local addresses or a cloud's metadata server"
	case api.RefusedTooManyConnections:
		return "it or its owner had too many connections on the node"
	case api.RefusedBadRequest:
		return "the node refused a request that was malformed or could have revealed a secret"
	case api.RefusedNoSecret:
		return "a secret for its requests was removed or has changed its kind, or the node has not got it since its agent restarted or the cluster was restored"
	case api.RefusedNotTrusted:
		return "the program did not accept the certificate with which the node adds a secret to its requests"
	case api.RefusedBadCertificate:
		return "the node could not verify the server's certificate, and so did not send it the secret"
	case api.RefusedNoSuchHost:
		return "the name does not exist, or has no IPv4 address"
	case api.RefusedDNSFailed:
		return "the name server failed, or did not answer in time"
	case api.RefusedByHost:
		return "the host refused the connection"
	case api.RefusedTimedOut:
		return "the host did not answer in time"
	case api.RefusedUnreachable:
		return "the host is unreachable from the node"
	}
	return fmt.Sprintf("the node reported %+.40q", reason)
}

// AllowFlags returns the flags of ecsctl for a list of hosts, quoted for a shell.
func AllowFlags(hosts []string) string {
	var words []string
	for _, host := range hosts {
		words = append(words, "--allow-host", host)
	}
	return shellescape.QuoteCommand(words)
}

// AllowCommand returns the command that lets an unfinished task reach more hosts. It repeats those that are
// allowed now, because it replaces the list.
func AllowCommand(id string, allowed, more []string) string {
	return "ecsctl network " + shellescape.Quote(id) + " " + AllowFlags(slices.Concat(allowed, more))
}
