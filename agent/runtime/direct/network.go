package direct

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"

	"ecs/agent/runtime/container"
	"ecs/agent/runtime/direct/oci"
	"ecs/agent/runtime/docker"
	"ecs/agent/runtime/egress"
	"ecs/internal/task"
)

// attachment is the part of the machine's network settings that a reference container is made for. It is zero for a
// reference container without network. When the settings change, new containers get another reference container.
type attachment struct {
	network     string // the name of the engine's network and of its bridge
	nameServers string // as lines of resolv.conf
	resolver    string // see docker.ResolverSettings
}

func attachmentOf(offer egress.Offer) attachment {
	return attachment{offer.Name, nameServerLines(offer.NameServers), docker.ResolverSettings()}
}

// obstacle returns why only the engine can connect containers with these settings, or "".
func (a attachment) obstacle() string {
	if a.network == "" {
		return ""
	}
	if a.nameServers == "" {
		return "only the engine can resolve names as this machine does, which has a name server on a loopback address, none with an IPv4 address, " +
			`or a systemd-resolved that uses DNS over TLS or chooses servers by domain; name other servers in "dns" of /etc/docker/daemon.json`
	}
	if err := egress.CheckSubnet(a.network); err != nil {
		return err.Error()
	}
	return ""
}

// attachmentFor checks the network and its firewall rules, if the shape needs them. network is nil if
// tasks can't have one. The error is an oci.Unsupported if only the engine can connect the container.
func attachmentFor(ctx context.Context, network *egress.Network, s task.Shape) (attachment, error) {
	if s.Network != task.NetworkEgress {
		return attachment{}, nil
	}
	if network == nil {
		return attachment{}, oci.Unsupported("this node offers no network to tasks")
	}
	offer, err := network.Ensure(ctx)
	return attachmentOf(offer), err
}

// nameServerLines returns the lines of resolv.conf with which programs ask the servers themselves, or "" if they
// can't. Only the engine's own name server can pass queries on to the machine's loopback addresses.
func nameServerLines(servers []netip.Addr) (lines string) {
	for _, server := range servers {
		if server.IsLoopback() {
			return ""
		}
		if server.Is4() {
			lines += fmt.Sprintf("nameserver %s\n", server)
		}
	}
	return lines
}

// openBridge returns the bridge for the copies of a reference container. It also changes the reference container's files, because the
// copies lack the engine's name server and have other addresses. An error that will last is an oci.Unsupported.
func openBridge(t *oci.Reference, to attachment) (*egress.Bridge, error) {
	bridge, err := egress.OpenBridge(to.network)
	if errors.Is(err, egress.ErrFull) {
		return nil, err
	}
	if err != nil {
		return nil, oci.Unsupported(err.Error())
	}
	t.Files[oci.ResolvConf] = to.nameServers + withoutLines(t.Files[oci.ResolvConf], func(words []string) bool {
		return words[0] == "nameserver" || strings.HasPrefix(words[0], "#")
	})
	t.Files[oci.Hosts] = withoutLines(t.Files[oci.Hosts], func(words []string) bool { return words[len(words)-1] == container.Hostname })
	return bridge, nil
}

// withoutLines removes empty lines, and those for whose words drop returns true.
func withoutLines(text string, drop func(words []string) bool) string {
	var kept strings.Builder
	for line := range strings.Lines(text) {
		if words := strings.Fields(line); len(words) > 0 && !drop(words) {
			kept.WriteString(strings.TrimSuffix(line, "\n") + "\n")
		}
	}
	return kept.String()
}

// connect connects a container that has started, and whose init waits for its program.
func connect(c *oci.Container, to *egress.Bridge) (egress.Port, error) {
	port, err := to.Connect(c.PID())
	if err == nil {
		err = c.AppendTo(oci.Hosts, fmt.Sprintf("%s\t%s\n", port.Address, container.Hostname))
	}
	return port, err
}
